package state

import (
	"cmp"
	"slices"

	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// DeleteVersion soft-deletes a version, or removes one that is soft-deleted. It returns the version's number.
func (im *Image) DeleteVersion(subject string, number int, permanent bool) (int, []record.Record, error) {
	f := LiveAndDeleted
	if number == Latest && !permanent {
		f = Live
	}
	v, err := im.Find(subject, number, f)
	switch {
	case err != nil:
		return 0, nil, err
	case permanent && !v.Deleted:
		return 0, nil, Errorf(VersionNotDeleted, "Version %d of the subject '%s' must be deleted without permanent=true first.", v.Number, subject)
	case !permanent && v.Deleted:
		return 0, nil, Errorf(VersionSoftDeleted, "Version %d of the subject '%s' was soft deleted. Use permanent=true to remove it.", v.Number, subject)
	}
	if err := im.checkDeletable(subject, []*Version{v}); err != nil {
		return 0, nil, err
	}
	if permanent {
		return v.Number, im.removeForGood([]*Version{v}), nil
	}
	deleted := *v
	deleted.Deleted = true
	return v.Number, []record.Record{deleted.record()}, nil
}

// DeleteSubject soft-deletes the versions of a subject, or removes a soft-deleted subject with its config and
// mode. It returns the numbers of the versions.
func (im *Image) DeleteSubject(subject string, permanent bool) (numbers []int, out []record.Record, err error) {
	live, versions := slices.Collect(im.Versions(subject, Live)), slices.Collect(im.Versions(subject, LiveAndDeleted))
	switch {
	case len(versions) == 0:
		return nil, nil, NewSubjectNotFound(subject)
	case permanent && len(live) > 0:
		return nil, nil, Errorf(SubjectNotDeleted, "The subject '%s' must be deleted without permanent=true first.", subject)
	case !permanent && len(live) == 0:
		return nil, nil, Errorf(SubjectSoftDeleted, "The subject '%s' was soft deleted. Use permanent=true to remove it.", subject)
	case !permanent:
		// Name the highest of all versions. Compaction keeps only the last such record of a subject, and the
		// versions that an earlier one has deleted must not return.
		last := record.Subject{Subject: subject, Version: versions[len(versions)-1].Number}
		versions, out = live, []record.Record{record.New(record.Key{Type: record.TypeDeleteSubject, Subject: subject}, last)}
	default:
		out = im.removeForGood(versions)
		if _, ok := im.configs.Get(subject); ok {
			out = append(out, im.tombstones(record.Key{Type: record.TypeConfig, Subject: subject})...)
		}
		if _, ok := im.modes.Get(subject); ok {
			out = append(out, im.tombstones(record.Key{Type: record.TypeMode, Subject: subject})...)
		}
	}
	for _, v := range versions {
		numbers = append(numbers, v.Number)
	}
	return numbers, out, im.checkDeletable(subject, versions)
}

// checkDeletable refuses to delete versions of a subject that may not be changed, or that other versions need.
func (im *Image) checkDeletable(subject string, versions []*Version) error {
	return cmp.Or(im.checkUnreferenced(versions), im.checkWritable(subject))
}

// checkUnreferenced refuses to delete versions to which another version refers. If they are soft-deleted, they
// would go for good, so a soft-deleted referrer counts too. Its id is still served, and a new version with the
// same number would give the records with that id another meaning.
func (im *Image) checkUnreferenced(versions []*Version) error {
	goes := map[*Version]bool{}
	for _, v := range versions {
		goes[v] = true
	}
	for _, v := range versions {
		referrers, how := Live, ""
		if v.Deleted {
			referrers, how = LiveAndDeleted, " with permanent=true"
		}
		for from := range im.Referrers(v, referrers) {
			if !goes[from] {
				return Errorf(StillReferenced, "The schema with the id %d refers to version %d of the subject '%s'. Delete it%s first.", from.ID, v.Number, v.Subject, how)
			}
		}
	}
	return nil
}

// removeForGood returns the tombstones of versions. If one has the highest id of its context, a further record
// keeps that id, because compaction will remove every other trace of it. With the last version of a subject
// goes the record of its soft delete, which would otherwise stay for ever.
func (im *Image) removeForGood(versions []*Version) (out []record.Record) {
	left := map[string]int{}
	for _, v := range slices.Backward(versions) {
		if v.ID == im.MaxID(v.Context) {
			out = append(out, record.New(record.Key{Type: record.TypeNoop, MaxIDOf: v.Context}, record.MaxID{ID: v.ID}))
		}
		out = append(out, im.tombstones(record.SchemaKey(v.Subject, v.Number))...)
		if _, counted := left[v.Subject]; !counted {
			left[v.Subject] = len(slices.Collect(im.Versions(v.Subject, LiveAndDeleted)))
		}
		if left[v.Subject]--; left[v.Subject] == 0 {
			out = append(out, record.New(record.Key{Type: record.TypeDeleteSubject, Subject: v.Subject}, nil))
		}
	}
	return out
}

// DeleteContext removes a context that has no versions from the list. Its ids are not given again.
func (im *Image) DeleteContext(context string) ([]record.Record, error) {
	if First(im.inScope(Qualify(context, ""), LiveAndDeleted)) != nil {
		return nil, Errorf(ContextNotEmpty, "The context '%s' has subjects. Delete them with permanent=true first.", context)
	}
	if _, ok := im.contexts.Get(context); !ok {
		return nil, nil
	}
	return im.tombstones(contextKey(context)), nil
}

func contextKey(context string) record.Key {
	return record.Key{Type: record.TypeContext, Tenant: record.Tenant, Context: context}
}

func (v *Version) record() record.Record {
	r := record.New(record.SchemaKey(v.Subject, v.Number), record.Schema{Subject: v.Subject, Version: v.Number, ID: v.ID, Content: v.Content, Deleted: v.Deleted})
	r.User, r.HasForeignText = v.user, v.hasForeignText
	return r
}
