package state

import (
	"fmt"
	"strings"
)

// The error codes of Confluent's API. Clients branch on them. The first three digits are the HTTP status.
const (
	Forbidden          = 40301
	SubjectNotFound    = 40401
	VersionNotFound    = 40402
	SchemaNotFound     = 40403
	SubjectSoftDeleted = 40404
	SubjectNotDeleted  = 40405
	VersionSoftDeleted = 40406
	VersionNotDeleted  = 40407
	ConfigNotFound     = 40408
	ModeNotFound       = 40409
	Incompatible       = 409 // Confluent 8.2 changed it to 40901, but its clients' tests demand 409.
	InvalidSchema      = 42201
	InvalidVersion     = 42202
	InvalidLevel       = 42203
	InvalidMode        = 42204
	NotPermitted       = 42205
	StillReferenced    = 42206
	InvalidSubject     = 42208
	TooLarge           = 42209
	ContextNotEmpty    = 42211
	StoreFailed        = 50001
	TimedOut           = 50002
)

// Error is a refusal, in the form of the API.
type Error struct {
	Code    int    `json:"error_code"`
	Message string `json:"message"`
}

func (e *Error) Error() string { return e.Message }

// Status returns the HTTP status.
func (e *Error) Status() int {
	if e.Code > 999 {
		return e.Code / 100
	}
	return e.Code
}

// maxMessageBytes bounds a message, which may repeat parts of the request. Each connection may hold an unread error.
const maxMessageBytes = 8 << 10

// Errorf returns an *Error.
func Errorf(code int, format string, args ...any) error {
	message := fmt.Sprintf(format, args...)
	if len(message) > maxMessageBytes {
		message = strings.ToValidUTF8(message[:maxMessageBytes], "") + "..."
	}
	return &Error{code, message}
}

// NewSubjectNotFound returns the error for a subject without versions.
func NewSubjectNotFound(subject string) error {
	return Errorf(SubjectNotFound, "Subject '%s' not found.", subject)
}

func newVersionNotFound(subject string, number int) error {
	return Errorf(VersionNotFound, "Version %d not found in the subject '%s'.", number, subject)
}
