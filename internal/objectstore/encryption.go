package objectstore

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
)

// This file has what a reader without keys must know of encrypted objects. The subpackage encrypted writes them.

// ErrKey means that an object and the keys do not fit: a key is missing or wrong, or the object is not encrypted.
var ErrKey = errors.New("the encryption does not fit")

// ErrMixed is the [ErrKey] of a plain object in an encrypted store, or of the reverse. No further key would help, so it
// is an [ErrCorrupt], too.
var ErrMixed error = mixError{}

type mixError struct{}

func (mixError) Error() string   { return ErrKey.Error() }
func (mixError) Unwrap() []error { return []error{ErrKey, ErrCorrupt} }

// AgeMagic is the first line of an encrypted object. None of our other formats begins like it.
const AgeMagic = "age-encryption.org/v1\n"

var keyIDPattern = regexp.MustCompile(`\n-> moldau (age1[a-z0-9]{8}) `)

// KeyIDOf returns the id of the key that the header of an encrypted object names, or "".
func KeyIDOf(data []byte) string {
	if m := keyIDPattern.FindSubmatch(data); m != nil {
		return string(m[1])
	}
	return ""
}

// refuseEncrypted returns an error if a store without a key has returned an encrypted object.
func refuseEncrypted(key string, data []byte) error {
	if !bytes.HasPrefix(data, []byte(AgeMagic)) {
		return nil
	}
	return fmt.Errorf("%s: %w: the object is encrypted; it needs the key whose public key is %s..., "+
		"so add key-file=PATH to the URL", key, ErrMixed, KeyIDOf(data))
}
