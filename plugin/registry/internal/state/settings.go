package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
)

// The modes. A global ReadOnlyOverride also applies to subjects that have their own mode.
const (
	ReadWrite        = "READWRITE"
	ReadOnly         = "READONLY"
	ReadOnlyOverride = "READONLY_OVERRIDE"
	Import           = "IMPORT"
)

var levels = []string{"NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE"}

// scopes lists where the config and the mode of a subject may be set, the nearest first. Here and in the
// methods below, the subject may also be a context, such as ":.c:", or empty for the whole registry.
func scopes(subject string) []string {
	context, _ := Split(subject)
	return []string{subject, Qualify(context, ""), "", Qualify(globalContext, "")}
}

// inScope yields the versions of a subject or a context. The empty subject stands for the default context.
func (im *Image) inScope(subject string, f Filter) iter.Seq[*Version] {
	if _, name := Split(subject); name == "" {
		return im.WithPrefix(subject, f)
	}
	return im.Versions(subject, f)
}

// inherit returns near, with the fields of far where near has none.
func inherit(near, far record.Config) record.Config {
	return record.Config{
		Alias: cmp.Or(near.Alias, far.Alias), Normalize: cmp.Or(near.Normalize, far.Normalize),
		ValidateFields: cmp.Or(near.ValidateFields, far.ValidateFields), ValidateRules: cmp.Or(near.ValidateRules, far.ValidateRules),
		Level: cmp.Or(near.Level, far.Level), Policy: cmp.Or(near.Policy, far.Policy), Group: cmp.Or(near.Group, far.Group),
		DefaultMetadata: cmp.Or(near.DefaultMetadata, far.DefaultMetadata), OverrideMetadata: cmp.Or(near.OverrideMetadata, far.OverrideMetadata),
		DefaultRuleSet: cmp.Or(near.DefaultRuleSet, far.DefaultRuleSet), OverrideRuleSet: cmp.Or(near.OverrideRuleSet, far.OverrideRuleSet),
	}
}

// Config returns the config that applies to a subject. It always has a level.
func (im *Image) Config(subject string) record.Config {
	var c record.Config
	for _, scope := range scopes(subject) {
		if far, ok := im.configs.Get(scope); ok {
			c = inherit(c, *far)
		}
	}
	c.Level = cmp.Or(c.Level, im.defaultLevel)
	return c
}

// OwnConfig returns what is set for the subject itself, with the level that applies. The error is ConfigNotFound.
func (im *Image) OwnConfig(subject string) (record.Config, error) {
	own, ok := im.configs.Get(subject)
	switch {
	case subject == "":
		return im.Config(""), nil
	case !ok:
		return record.Config{}, Errorf(ConfigNotFound, "The subject '%s' has no config of its own.", subject)
	}
	return inherit(*own, record.Config{Level: im.Config(subject).Level}), nil
}

// Target returns the subject for which a subject is an alias, or the subject itself. It follows only one alias.
func (im *Image) Target(subject string) string {
	if c, ok := im.configs.Get(subject); ok && c.Alias != "" {
		context, _ := Split(subject)
		return Qualify(context, c.Alias)
	}
	return subject
}

// SetConfig sets the fields that change has, and keeps the others. It returns change in its normal form.
func (im *Image) SetConfig(subject string, change record.Config, removeAlias bool) (record.Config, []record.Record, error) {
	change.Subject, change.Level, change.Policy = "", strings.ToUpper(change.Level), strings.ToUpper(change.Policy)
	switch _, name := Split(subject); {
	case change.Level != "" && !slices.Contains(levels, change.Level):
		return change, nil, Errorf(InvalidLevel, "Invalid compatibility level %.40q. Use one of %s.", change.Level, strings.Join(levels, ", "))
	case !slices.Contains([]string{"", "STRICT", "LENIENT"}, change.Policy):
		return change, nil, Errorf(InvalidLevel, "Invalid compatibility policy %.40q. Use STRICT or LENIENT.", change.Policy)
	case change.Alias != "" && name == "":
		return change, nil, Errorf(InvalidSubject, "Only a subject can have an alias.")
	}
	if err := cmp.Or(checkSubject(subject, true), checkSubject(change.Alias, true), im.checkWritable(subject)); err != nil {
		return change, nil, err
	}
	merged := change
	if old, ok := im.configs.Get(subject); ok {
		merged = inherit(change, *old)
	}
	if merged.Subject = subject; removeAlias {
		merged.Alias = ""
	}
	return change, []record.Record{record.New(record.Key{Type: record.TypeConfig, Subject: subject}, merged)}, nil
}

// DeleteConfig removes the config of a subject, and returns it.
func (im *Image) DeleteConfig(subject string) (record.Config, []record.Record, error) {
	old, err := im.OwnConfig(subject)
	if err != nil {
		return old, nil, NewSubjectNotFound(subject)
	}
	return old, im.tombstones(record.Key{Type: record.TypeConfig, Subject: subject}), im.checkWritable(subject)
}

// Mode returns the mode that applies to a subject.
func (im *Image) Mode(subject string) string {
	var nearest string
	for _, scope := range scopes(subject) {
		mode, _ := im.modes.Get(scope)
		if mode == ReadOnlyOverride {
			return mode
		}
		nearest = cmp.Or(nearest, mode)
	}
	return cmp.Or(nearest, ReadWrite)
}

// OwnMode returns the mode that is set for the subject itself. The error is ModeNotFound.
func (im *Image) OwnMode(subject string) (string, error) {
	if subject == "" {
		return im.Mode(""), nil
	}
	mode, ok := im.modes.Get(subject)
	if !ok {
		return "", Errorf(ModeNotFound, "The subject '%s' has no mode of its own.", subject)
	}
	return mode, nil
}

// checkWritable refuses a change in any mode but the two that allow it, so also in a mode that we do not know.
func (im *Image) checkWritable(subject string) error {
	if mode := im.Mode(subject); mode != ReadWrite && mode != Import {
		return Errorf(NotPermitted, "The subject '%s' is in the mode %s, and cannot be changed.", subject, mode)
	}
	return nil
}

// SetMode sets a mode, which must be in upper case. Without force, Import needs a scope without live versions,
// and removes those that are soft-deleted.
func (im *Image) SetMode(subject, mode string, force bool) (out []record.Record, err error) {
	if !slices.Contains([]string{ReadWrite, ReadOnly, ReadOnlyOverride, Import}, mode) {
		return nil, Errorf(InvalidMode, "Invalid mode %.40q. Use READWRITE, READONLY, READONLY_OVERRIDE or IMPORT.", mode)
	}
	if err := checkSubject(subject, true); err != nil {
		return nil, err
	}
	if mode == Import && im.Mode(subject) != Import && !force {
		if v := First(im.inScope(subject, Live)); v != nil {
			return nil, Errorf(NotPermitted, "Cannot import, because the subject '%s' exists. Use force=true to import beside it.", v.Subject)
		}
		deleted := slices.Collect(im.inScope(subject, OnlyDeleted))
		if err := im.checkUnreferenced(deleted); err != nil {
			return nil, err
		}
		// Do not rely on CLEAR_SUBJECT alone, because compaction may remove the soft delete that it depends on.
		out = append(im.removeForGood(deleted),
			record.New(record.Key{Type: record.TypeClearSubject, Subject: subject}, record.Subject{Subject: subject}))
	}
	return append(out, record.New(record.Key{Type: record.TypeMode, Subject: subject}, record.Mode{Subject: subject, Mode: mode})), nil
}

// DeleteMode removes the mode of a subject, and returns it.
func (im *Image) DeleteMode(subject string) (string, []record.Record, error) {
	old, err := im.OwnMode(subject)
	if err != nil {
		return "", nil, NewSubjectNotFound(subject)
	}
	return old, im.tombstones(record.Key{Type: record.TypeMode, Subject: subject}), nil
}
