package state

import (
	"iter"
	"strings"

	"github.com/moldau-broker/moldau/internal/schemaid"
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

// fewVersions is how many versions of a subject Allows reads before it looks from the id. Thousands of subjects
// may share one id, and one subject may have thousands of versions.
const fewVersions = 16

// Allows reports whether a schema is registered under the subject that a use asks for. A soft-deleted version
// counts, because consumers can still read it. The error comes from summaries.
func (im *Image) Allows(use schemaid.Use, summaries Memo[ParseKey, *Summary]) (bool, error) {
	if use.Strategy == schemaid.TopicName {
		return im.SubjectHas(im.Target(use.Subject("")), use.ID), nil
	}
	var summary *Summary
	for v := range im.withSchemaID(DefaultContext, use.ID) {
		name, fits := strings.CutPrefix(v.Subject, use.Subject(""))
		if !fits {
			continue
		}
		if summary == nil {
			var err error
			if summary, err = im.summarize(v, summaries); err != nil {
				return false, err
			}
		}
		if summary.hasName(name) {
			return true, nil
		}
	}
	return false, nil
}

func (im *Image) withSchemaID(context string, id schemaid.ID) iter.Seq[*Version] {
	if id.IsGUID {
		return im.WithGUID(id.GUID, LiveAndDeleted)
	}
	return im.allWithID(context, id.Number)
}

// SubjectHas reports whether a version of the subject has the id. It may be soft-deleted.
func (im *Image) SubjectHas(subject string, id schemaid.ID) bool {
	read := 0
	for v := range im.NewestFirst(subject, LiveAndDeleted) {
		if id.IsGUID && v.GUID == id.GUID || !id.IsGUID && v.ID == id.Number {
			return true
		}
		if read++; read == fewVersions {
			break
		}
	}
	if read < fewVersions {
		return false
	}
	context, _ := Split(subject)
	for v := range im.withSchemaID(context, id) {
		if v.Subject == subject {
			return true
		}
	}
	return false
}
