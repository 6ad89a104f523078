package state

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// DefaultContext is the context of a subject whose name does not begin with ":.NAME:".
	DefaultContext = "."
	// AllContexts makes a prefix look in all contexts.
	AllContexts = ":*:"
	// globalContext holds a config and a mode for all contexts, and no schemas.
	globalContext = ".__GLOBAL"
	// MaxSubjectBytes leaves room for a topic's name, a record's name and a context.
	MaxSubjectBytes = 1024
)

// Split returns the context of a subject, and its name in that context. The name is empty if the subject stands
// for the context itself.
func Split(subject string) (context, name string) {
	if !strings.HasPrefix(subject, ":.") {
		return DefaultContext, subject
	}
	context, name, _ = strings.Cut(subject[1:], ":")
	return context, name
}

// Qualify returns a subject as the topic has it. A subject that names no context gets the given one.
func Qualify(context, subject string) string {
	if strings.HasPrefix(subject, ":.") {
		context, subject = Split(subject)
	}
	if context == DefaultContext && !strings.HasPrefix(subject, ":.") {
		return subject
	}
	return ":" + context + ":" + subject
}

// checkSubject refuses a subject that cannot have versions. With forSetting it also accepts the name of a context.
func checkSubject(subject string, forSetting bool) error {
	context, name := Split(subject)
	switch {
	case len(subject) > MaxSubjectBytes || !utf8.ValidString(subject) || strings.ContainsFunc(subject, unicode.IsControl):
		return Errorf(InvalidSubject, "A subject has at most %d bytes of UTF-8, and no control characters.", MaxSubjectBytes)
	case name == "__GLOBAL" || name == "__EMPTY" || strings.HasPrefix(name, AllContexts) || strings.HasPrefix(name, ":."),
		!forSetting && (name == "" || context == globalContext):
		return Errorf(InvalidSubject, "%q cannot be the name of a subject.", subject)
	}
	return nil
}
