package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// AppendPrincipal appends a principal, such as User:alice, as brokers forward it to the controller
// in an Envelope request (KIP-590). The format is Kafka's DefaultPrincipalData, version 0.
func AppendPrincipal(dst []byte, principal string) []byte {
	kind, name, _ := strings.Cut(principal, ":")
	dst = binary.BigEndian.AppendUint16(dst, 0) // The version.
	dst = kbin.AppendCompactString(dst, kind)
	dst = kbin.AppendCompactString(dst, name)
	dst = append(dst, 0)  // Not authenticated by a delegation token.
	return append(dst, 0) // No tagged fields.
}

// ReadPrincipal decodes the principal of an Envelope request, such as User:alice.
func ReadPrincipal(data []byte) (string, error) {
	b := kbin.Reader{Src: data}
	if version := b.Int16(); version != 0 {
		return "", fmt.Errorf("principal of the unknown version %d", version)
	}
	kind, name := b.CompactString(), b.CompactString()
	b.Bool()
	if err := b.Complete(); err != nil {
		return "", fmt.Errorf("principal of %d bytes: %w", len(data), err)
	}
	if kind == "" || name == "" {
		return "", errors.New("principal without a type or a name")
	}
	return kind + ":" + name, nil
}
