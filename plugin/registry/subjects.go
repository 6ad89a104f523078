package registry

import (
	"errors"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

func listSubjects(q *request) (any, error) {
	return q.readNewest(func(im *state.Image) (any, error) {
		subjects := subjectsOf(q.visible(im.WithPrefix(q.prefix(state.AllContexts), q.filter())))
		if q.filter() != state.OnlyDeleted {
			return page(q, subjects), nil
		}
		isLive := func(subject string) bool { return state.First(im.Versions(subject, state.Live)) != nil }
		return page(q, slices.Values(slices.DeleteFunc(slices.Collect(subjects), isLive))), nil
	})
}

func listVersions(q *request) (any, error) {
	return q.readNewest(func(im *state.Image) (any, error) {
		subject, err := q.target(im, kmsg.ACLOperationDescribe)
		if err != nil {
			return nil, err
		}
		if state.First(im.Versions(subject, min(q.filter(), state.LiveAndDeleted))) == nil {
			return nil, state.NewSubjectNotFound(subject)
		}
		return page(q, mapped(im.Versions(subject, q.filter()), func(v *state.Version) int { return v.Number })), nil
	})
}

// readVersion answers a request whose path names a version.
func (q *request) readVersion(f state.Filter, read func(*state.Image, *state.Version) (any, error)) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	find := func(im *state.Image) (any, error) {
		subject, err := q.target(im, kmsg.ACLOperationDescribe)
		if err != nil {
			return nil, err
		}
		v, err := im.Find(subject, number, f)
		if err != nil {
			for other := range q.namesakes(im, subject) {
				if v, err := im.Find(other, number, f); err == nil {
					return read(im, v)
				}
			}
			return nil, err
		}
		return read(im, v)
	}
	if number == state.Latest {
		return q.readNewest(find)
	}
	return q.readNewestOrKnown(readTimeout, find)
}

func getVersion(q *request) (any, error) {
	return q.readVersion(q.filter(), func(im *state.Image, v *state.Version) (any, error) { return q.show(im, v) })
}

func getVersionText(q *request) (any, error) {
	return q.readVersion(q.filter(), func(im *state.Image, v *state.Version) (any, error) {
		a, err := q.show(im, v)
		return bareText(a.Text), err
	})
}

func listReferrers(q *request) (any, error) {
	return q.readVersion(state.LiveAndDeleted, func(im *state.Image, v *state.Version) (any, error) {
		ids := slices.Sorted(mapped(q.visible(im.Referrers(v, state.Live)), func(v *state.Version) int32 { return v.ID }))
		return page(q, slices.Values(slices.Compact(ids))), nil
	})
}

func getVersionByMetadata(q *request) (any, error) {
	keys, values := q.query["key"], q.query["value"]
	return q.readNewest(func(im *state.Image) (any, error) {
		subject, err := q.target(im, kmsg.ACLOperationDescribe)
		if err != nil {
			return nil, err
		}
		if _, err := im.Find(subject, state.Latest, q.filter()); err != nil {
			return nil, err
		}
	versions:
		for v := range im.NewestFirst(subject, q.filter()) {
			for i := range min(len(keys), len(values)) {
				if v.Metadata.Property(keys[i]) != record.Text(values[i]) {
					continue versions
				}
			}
			return q.show(im, v)
		}
		return nil, state.Errorf(state.SchemaNotFound, "No version of the subject '%s' has these properties.", subject)
	})
}

// decodeCandidate reads the schema of a request. The result lacks its subject; see aim.
func (q *request) decodeCandidate() (*state.Candidate, error) {
	var body struct {
		record.Content

		ID      *int32 `json:"id"`
		Version int    `json:"version"`
	}
	err := q.decode(&body)
	return &state.Candidate{Content: body.Content, ID: body.ID, Version: body.Version, Normalize: q.flag("normalize"), Cache: q.parsed.until(q.ctx)}, err
}

// aim sets the subject of a candidate, and checks the client's rights.
func (q *request) aim(c *state.Candidate, im *state.Image, op kmsg.ACLOperation) (err error) {
	c.IsHurried = q.hasTurn
	if c.Subject, err = q.target(im, op); err != nil {
		return err
	}
	return q.requireReferences(c)
}

// requireReferences checks that the client may read the references, because they show their schemas to all who
// may read the subject.
func (q *request) requireReferences(c *state.Candidate) error {
	context, _ := state.Split(c.Subject)
	for _, r := range c.References {
		if err := q.require(kmsg.ACLOperationDescribe, state.Qualify(context, r.Subject)); err != nil {
			return err
		}
	}
	return nil
}

func newMatchAnswer(m state.Match) versionAnswer {
	a := newVersionAnswer(m.Version)
	if !m.Loose && !m.Deleted {
		a.TimestampMs, a.Deleted = nil, nil
	}
	return a
}

func register(q *request) (any, error) {
	c, err := q.decodeCandidate()
	if err != nil {
		return nil, err
	}
	return q.change(func(im *state.Image) (any, []record.Record, error) {
		if err := q.aim(c, im, kmsg.ACLOperationWrite); err != nil {
			return nil, nil, err
		}
		found, records, err := im.Register(c)
		switch {
		case len(records) == 0:
		case im.Mode(c.Subject) == state.Import: // An import chooses ids, which all subjects share, and counts for nobody.
			err = q.require(kmsg.ACLOperationAlterConfigs, "")
		default:
			err = q.charge(im, records)
		}
		if err != nil {
			return nil, nil, err
		}
		a := struct {
			ID int32 `json:"id"` // First, because scripts cut it out of the text.
			versionAnswer
		}{found.ID, newMatchAnswer(found)}
		a.Subject = ""
		return a, records, nil
	})
}

func lookUp(q *request) (any, error) {
	c, err := q.decodeCandidate()
	if err != nil {
		return nil, err
	}
	c.ID, c.Version = nil, 0
	return q.readNewestOrKnown(readTimeout, q.parsing(func(im *state.Image) (any, error) {
		if err := q.aim(c, im, kmsg.ACLOperationDescribe); err != nil {
			return nil, err
		}
		found, err := im.Lookup(c, q.filter())
		if refusal, ok := errors.AsType[*state.Error](err); ok && refusal.Status() == http.StatusNotFound {
			found, err = q.lookUpInNamesakes(c, im, err)
		}
		if err != nil {
			return nil, err
		}
		return newMatchAnswer(found), nil
	}))
}

func (q *request) lookUpInNamesakes(c *state.Candidate, im *state.Image, notFound error) (state.Match, error) {
	for c.Subject = range q.namesakes(im, c.Subject) {
		if q.requireReferences(c) == nil {
			if found, err := im.Lookup(c, q.filter()); err == nil {
				return found, nil
			}
		}
		if q.ctx.Err() != nil {
			return state.Match{}, errBusy
		}
	}
	return state.Match{}, notFound
}

func checkCompatibility(q *request) (any, error) {
	c, err := q.decodeCandidate()
	number := 0
	if err == nil && len(q.args) > 1 {
		number, err = q.version()
	}
	if err != nil {
		return nil, err
	}
	return q.readNewest(q.parsing(func(im *state.Image) (any, error) {
		if err := q.aim(c, im, kmsg.ACLOperationDescribe); err != nil {
			return nil, err
		}
		reasons, err := im.Check(c, number)
		answer := map[string]any{"is_compatible": len(reasons) == 0}
		if q.flag("verbose") {
			answer["messages"] = append([]string{}, reasons...)
		}
		return answer, err
	}))
}

func deleteSubject(q *request) (any, error) {
	return q.change(func(im *state.Image) (any, []record.Record, error) {
		subject, err := q.target(im, kmsg.ACLOperationDelete)
		if err != nil {
			return nil, nil, err
		}
		return im.DeleteSubject(subject, q.flag("permanent"))
	})
}

func deleteVersion(q *request) (any, error) {
	number, err := q.version()
	if err != nil {
		return nil, err
	}
	return q.change(func(im *state.Image) (any, []record.Record, error) {
		subject, err := q.target(im, kmsg.ACLOperationDelete)
		if err != nil {
			return nil, nil, err
		}
		return im.DeleteVersion(subject, number, q.flag("permanent"))
	})
}
