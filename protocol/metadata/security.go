package metadata

import (
	"github.com/moldau-broker/moldau/internal/wire"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// AccessControlEntryRecord adds an ACL. Its numeric fields use the same codes as CreateAcls
// requests.
type AccessControlEntryRecord struct {
	ID             kafkaid.ID
	ResourceType   int8
	ResourceName   string
	PatternType    int8
	Principal      string
	Host           string
	Operation      int8
	PermissionType int8
}

// RecordType implements Record.
func (*AccessControlEntryRecord) RecordType() RecordType { return KeyAccessControlEntry }

func (r *AccessControlEntryRecord) fields(c *wire.Codec) {
	c.UUID(&r.ID)
	c.Int8(&r.ResourceType)
	c.String(&r.ResourceName)
	c.Int8(&r.PatternType)
	c.String(&r.Principal)
	c.String(&r.Host)
	c.Int8(&r.Operation)
	c.Int8(&r.PermissionType)
	c.Tags()
}

// RemoveAccessControlEntryRecord removes the ACL with the given id.
type RemoveAccessControlEntryRecord struct {
	ID kafkaid.ID
}

// RecordType implements Record.
func (*RemoveAccessControlEntryRecord) RecordType() RecordType { return KeyRemoveAccessControlEntry }

func (r *RemoveAccessControlEntryRecord) fields(c *wire.Codec) {
	c.UUID(&r.ID)
	c.Tags()
}

// UserScramCredentialRecord sets a user's SCRAM credential.
type UserScramCredentialRecord struct {
	Name       string
	Mechanism  int8 // 1 SCRAM-SHA-256, 2 SCRAM-SHA-512.
	Salt       []byte
	StoredKey  []byte
	ServerKey  []byte
	Iterations int32
}

// RecordType implements Record.
func (*UserScramCredentialRecord) RecordType() RecordType { return KeyUserScramCredential }

func (r *UserScramCredentialRecord) fields(c *wire.Codec) {
	c.String(&r.Name)
	c.Int8(&r.Mechanism)
	c.Bytes(&r.Salt)
	c.Bytes(&r.StoredKey)
	c.Bytes(&r.ServerKey)
	c.Int32(&r.Iterations)
	c.Tags()
}

// RemoveUserScramCredentialRecord removes a user's SCRAM credential.
type RemoveUserScramCredentialRecord struct {
	Name      string
	Mechanism int8
}

// RecordType implements Record.
func (*RemoveUserScramCredentialRecord) RecordType() RecordType { return KeyRemoveUserScramCredential }

func (r *RemoveUserScramCredentialRecord) fields(c *wire.Codec) {
	c.String(&r.Name)
	c.Int8(&r.Mechanism)
	c.Tags()
}

// DelegationTokenRecord creates or renews a delegation token. Times are in ms since 1970.
type DelegationTokenRecord struct {
	Owner               string
	Requester           string
	Renewers            []string
	IssueTimestamp      int64
	MaxTimestamp        int64
	ExpirationTimestamp int64
	TokenID             string
}

// RecordType implements Record.
func (*DelegationTokenRecord) RecordType() RecordType { return KeyDelegationToken }

func (r *DelegationTokenRecord) fields(c *wire.Codec) {
	c.String(&r.Owner)
	c.String(&r.Requester)
	wire.Array(c, &r.Renewers, 1, c.String)
	c.Int64(&r.IssueTimestamp)
	c.Int64(&r.MaxTimestamp)
	c.Int64(&r.ExpirationTimestamp)
	c.String(&r.TokenID)
	c.Tags()
}

// RemoveDelegationTokenRecord removes a delegation token.
type RemoveDelegationTokenRecord struct {
	TokenID string
}

// RecordType implements Record.
func (*RemoveDelegationTokenRecord) RecordType() RecordType { return KeyRemoveDelegationToken }

func (r *RemoveDelegationTokenRecord) fields(c *wire.Codec) {
	c.String(&r.TokenID)
	c.Tags()
}
