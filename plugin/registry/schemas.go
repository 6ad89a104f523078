package registry

import (
	"errors"
	"iter"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
)

// versionAnswer is a version as the API shows it. Each kind of answer has exactly Confluent's fields, because
// some clients refuse others.
type versionAnswer struct {
	Subject string `json:"subject,omitempty"`
	Version int    `json:"version,omitempty"`
	ID      *int32 `json:"id,omitempty"`
	GUID    string `json:"guid"`
	record.Content
	MaxID       *int32 `json:"maxId,omitempty"`
	TimestampMs *int64 `json:"ts,omitempty"`
	Deleted     *bool  `json:"deleted,omitempty"`
}

func newVersionAnswer(v *state.Version) versionAnswer {
	return versionAnswer{
		Subject: v.Subject, Version: v.Number, ID: &v.ID, GUID: v.GUID.String(), Content: v.Content, TimestampMs: &v.TimestampMs, Deleted: &v.Deleted,
	}
}

// show returns a version with its text in the form that the parameter format asks for.
func (q *request) show(im *state.Image, v *state.Version) (versionAnswer, error) {
	a, format := newVersionAnswer(v), q.query.Get("format")
	if format == "" {
		return a, nil
	}
	_, err := q.parsing(func(im *state.Image) (any, error) {
		parsed, err := im.Parse(v, q.parsed.until(q.ctx))
		if err == nil {
			if text := parsed.Format(format); text != parsed.Text() { // Otherwise keep the stored text.
				a.Text = text
			}
		} else if !isFinal(err) {
			err = state.Errorf(state.InvalidSchema, "The schema cannot be written in the format %.40q: %v", format, err)
		}
		return nil, err
	})(im)
	return a, err
}

// choose returns the version through which the client sees a schema: the oldest one that is live, or else the
// oldest. An id needs the right to describe any of its subjects.
func (q *request) choose(versions iter.Seq[*state.Version]) (chosen *state.Version, err error) {
	for v := range q.visible(versions) {
		if !v.Deleted {
			return v, nil
		}
		if chosen == nil {
			chosen = v
		}
	}
	switch {
	case chosen != nil:
		return chosen, nil
	case state.First(versions) != nil:
		q.may(kmsg.ACLOperationDescribe, state.First(versions).Subject, true) // This puts the denial into the logs.
		return nil, state.Errorf(state.Forbidden, "%s needs DESCRIBE permission on a topic that uses the schema %.40s.", q.principal, q.args[0])
	}
	return nil, state.Errorf(state.SchemaNotFound, "Schema %.40s not found", q.args[0])
}

// readID is like readKnown, for a path with an id. Its parameter subject chooses the context.
func (q *request) readID(read func(*state.Image, *state.Version) (any, error)) (any, error) {
	id, err := strconv.ParseInt(q.args[0], 10, 32)
	if err != nil {
		return nil, state.Errorf(http.StatusNotFound, "%.40q is not the id of a schema.", q.args[0])
	}
	subject, caughtUp := q.query.Get("subject"), q.follower.Newest() == nil
	return q.readKnown(func(im *state.Image) (any, error) {
		target, isOld := im.Target(state.Qualify(q.context, subject)), !caughtUp
		context, _ := state.Split(target)
		caughtUp = true
		// A client that knows no contexts finds the id in the context in which its subject has it.
		if number := (schemaid.ID{Number: int32(id)}); !im.SubjectHas(target, number) {
			for other := range q.namesakes(im, target) {
				if !im.SubjectHas(other, number) {
					continue
				}
				if isOld { // The subject of the default context may have the id by now.
					return nil, errors.New("the image may be old")
				}
				context, _ = state.Split(other)
				break
			}
		}
		v, err := q.choose(im.WithID(context, int32(id), state.LiveAndDeleted))
		if err != nil {
			return nil, err
		}
		return read(im, v)
	})
}

// isSmall reports whether a request may encode a version before it has a slot for its answer, which bounds the memory of large ones.
func isSmall(v *state.Version) bool {
	size := len(v.Text)
	for _, r := range v.References {
		size += len(r.Name) + len(r.Subject) + len(`{"name":"","subject":"","version":1},`)
	}
	return size <= 16<<10 && v.Metadata == nil && v.RuleSet == nil
}

func getSchemaByID(q *request) (any, error) {
	return q.readID(func(im *state.Image, v *state.Version) (any, error) {
		isUsual := q.query.Get("format") == "" && !q.flag("fetchMaxId") // The answer then depends only on the version.
		if encoded, found := q.answersByID.get(v); found && isUsual {
			return encoded, nil
		}
		a, err := q.show(im, v)
		if a.ID = nil; q.flag("fetchMaxId") {
			a.MaxID = new(im.MaxID(v.Context))
		}
		if !isUsual || !isSmall(v) {
			return a, err
		}
		encoded := encodedAnswer(record.Marshal(a))
		q.answersByID.put(v, encoded)
		return encoded, nil
	})
}

func getTextByID(q *request) (any, error) {
	return q.readID(func(im *state.Image, v *state.Version) (any, error) {
		a, err := q.show(im, v)
		return bareText(a.Text), err
	})
}

// usesOfID returns the versions that have the id of the path, sorted by subject and number.
func (q *request) usesOfID() (uses []*state.Version, err error) {
	if _, err := q.awaitNewest(readTimeout, nil); err != nil {
		return nil, err
	}
	_, err = q.readID(func(im *state.Image, v *state.Version) (any, error) {
		uses = slices.SortedStableFunc(q.visible(im.WithID(v.Context, v.ID, q.filter())), func(a, b *state.Version) int {
			return strings.Compare(a.Subject, b.Subject)
		})
		return nil, nil
	})
	return uses, err
}

func listSubjectsOfID(q *request) (any, error) {
	uses, err := q.usesOfID()
	return page(q, subjectsOf(slices.Values(uses))), err
}

func listVersionsOfID(q *request) (any, error) {
	type place struct {
		Subject string `json:"subject"`
		Version int    `json:"version"`
	}
	uses, err := q.usesOfID()
	return page(q, mapped(slices.Values(uses), func(v *state.Version) place { return place{v.Subject, v.Number} })), err
}

func (q *request) withGUID(im *state.Image) iter.Seq[*state.Version] {
	guid, _ := schemaid.ParseGUID(q.args[0]) // No schema has the guid 0.
	return im.WithGUID(guid, state.LiveAndDeleted)
}

func getSchemaByGUID(q *request) (any, error) {
	return q.readKnown(func(im *state.Image) (any, error) {
		v, err := q.choose(q.withGUID(im))
		if err != nil {
			return nil, err
		}
		a, err := q.show(im, v)
		a.Subject, a.Version, a.ID = "", 0, nil
		return a, err
	})
}

func listIDsOfGUID(q *request) (any, error) {
	type contextID struct {
		Context string `json:"context"`
		ID      int32  `json:"id"`
	}
	return q.readNewest(func(im *state.Image) (any, error) {
		var ids []contextID
		for v := range q.visible(q.withGUID(im)) {
			if id := (contextID{v.Context, v.ID}); !slices.Contains(ids, id) {
				ids = append(ids, id)
			}
		}
		return page(q, slices.Values(ids)), nil
	})
}

// prefix returns the parameter subjectPrefix in the context of the path. fallback applies without both.
func (q *request) prefix(fallback string) string {
	prefix := q.query.Get("subjectPrefix")
	switch {
	case q.context != state.DefaultContext:
		return state.Qualify(q.context, strings.TrimPrefix(prefix, state.AllContexts))
	case !q.query.Has("subjectPrefix"):
		return fallback
	}
	return prefix
}

func listSchemas(q *request) (any, error) {
	return q.readNewest(func(im *state.Image) (any, error) {
		versions := q.visible(im.WithPrefix(q.prefix(""), q.filter()))
		if q.flag("latestOnly") {
			versions = mapped(subjectsOf(versions), func(subject string) *state.Version { return state.First(im.NewestFirst(subject, q.filter())) })
		}
		return page(q, mapped(versions, newVersionAnswer)), nil
	})
}

// subjectsOf yields each subject of versions that are sorted by subject.
func subjectsOf(versions iter.Seq[*state.Version]) iter.Seq[string] {
	return func(yield func(string) bool) {
		last := ""
		for v := range versions {
			if v.Subject != last && !yield(v.Subject) {
				return
			}
			last = v.Subject
		}
	}
}

func mapped[T any, U any](in iter.Seq[T], convert func(T) U) iter.Seq[U] {
	return func(yield func(U) bool) {
		for e := range in {
			if !yield(convert(e)) {
				return
			}
		}
	}
}
