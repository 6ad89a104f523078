package protocol

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// NodeClientPrefix begins the client ids with which a broker reads and writes at another one as a client does, for example the state of the
// tables. With the right ClusterAction, they have no quota on the listener between brokers.
// Otherwise busy clients that share a default quota could stop that work.
const NodeClientPrefix = "__moldau-"

// AnonymousPrincipal is the principal of a client that has not authenticated.
const AnonymousPrincipal = "User:ANONYMOUS"

// AppendPrincipal encodes a principal, such as User:alice, and appends it to dst. The format is
// version 0 of Kafka's DefaultPrincipalData, which brokers use in Envelope requests to the
// controller (KIP-590). byToken is true if the client authenticated with a delegation token.
func AppendPrincipal(dst []byte, principal string, byToken bool) []byte {
	kind, name, _ := strings.Cut(principal, ":")
	dst = binary.BigEndian.AppendUint16(dst, 0) // The version.
	dst = kbin.AppendCompactString(dst, kind)
	dst = kbin.AppendCompactBytes(dst, []byte(name)) // AppendCompactString would leave out a name of more than 32,767 bytes.
	dst = kbin.AppendBool(dst, byToken)
	return append(dst, 0) // No tagged fields.
}

// ReadPrincipal reads what AppendPrincipal writes.
func ReadPrincipal(data []byte) (principal string, byToken bool, err error) {
	b := kbin.Reader{Src: data}
	if version := b.Int16(); version != 0 {
		return "", false, fmt.Errorf("principal of the unknown version %d", version)
	}
	kind, name := b.CompactString(), b.CompactString()
	byToken = b.Bool()
	if err := b.Complete(); err != nil {
		return "", false, fmt.Errorf("principal of %d bytes: %w", len(data), err)
	}
	if kind == "" { // The name is empty for a certificate without a subject.
		return "", false, errors.New("principal without a type")
	}
	return kind + ":" + name, byToken, nil
}
