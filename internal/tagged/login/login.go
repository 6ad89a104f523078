// Package login has the tagged field with which a broker tells the controller how the client of a forwarded request has
// logged in. Apache Kafka ignores it.
package login

import "github.com/moldau-broker/moldau/internal/tagged"

// Credential names the entry of the metadata log with which a client has logged in: a delegation token, or else the
// SCRAM credential of a user.
type Credential struct {
	TokenID   string `json:"tokenId,omitzero"`
	User      string `json:"user,omitzero"`
	Mechanism int8   `json:"mechanism,omitzero"`
	StoredKey []byte `json:"storedKey,omitzero"`
}

// Field is in an Envelope request.
const Field tagged.Field[*Credential] = tagged.Login
