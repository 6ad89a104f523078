package state

import (
	"errors"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/protocol/schemaid"
)

// TopicOf returns the topic whose ACLs apply to a subject: T for T-key and T-value, and else the subject itself.
func TopicOf(subject string) string {
	for _, suffix := range []string{"-key", "-value"} {
		if topic, ok := strings.CutSuffix(subject, suffix); ok && topic != "" {
			return topic
		}
	}
	return subject
}

// Allows reports whether a schema is registered under the subject that a use asks for. A soft-deleted version
// counts, because consumers can still read it. The error comes from the cache.
func (im *Image) Allows(use schemaid.Use, cache Cache) (bool, error) {
	context, subject := DefaultContext, ""
	if use.Strategy == schemaid.TopicName {
		suffix := "-value"
		if use.IsKey {
			suffix = "-key"
		}
		subject = im.Target(use.Topic + suffix)
		context, _ = Split(subject)
	}
	versions := im.WithID(context, use.ID.Number, LiveAndDeleted)
	if use.ID.IsGUID {
		versions = im.WithGUID(use.ID.GUID, LiveAndDeleted)
	}
	first := First(versions)
	if first == nil {
		return false, nil
	}
	subjects := []string{subject}
	if use.Strategy != schemaid.TopicName {
		parsed, err := im.Parse(first, cache)
		if _, ends := errors.AsType[*Error](err); ends {
			return false, err
		}
		if err != nil {
			return false, nil // It has no name.
		}
		subjects = append(slices.Clone(parsed.Messages()), parsed.Name())
		for i := range subjects {
			if use.Strategy == schemaid.TopicRecordName {
				subjects[i] = use.Topic + "-" + subjects[i]
			}
		}
	}
	// Look from the subject, because thousands of subjects may share one id.
	for _, subject := range subjects {
		for v := range im.NewestFirst(subject, LiveAndDeleted) {
			if use.ID.IsGUID && v.GUID == use.ID.GUID || !use.ID.IsGUID && v.ID == use.ID.Number {
				return true, nil
			}
		}
	}
	return false, nil
}
