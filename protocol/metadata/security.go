package metadata

// AccessControlEntryRecord adds an ACL. Its numeric fields use the same codes as CreateAcls
// requests.
type AccessControlEntryRecord struct {
	ID             [16]byte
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

func (r *AccessControlEntryRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteUUID(&r.ID)
	c.readOrWriteInt8(&r.ResourceType)
	c.readOrWriteString(&r.ResourceName)
	c.readOrWriteInt8(&r.PatternType)
	c.readOrWriteString(&r.Principal)
	c.readOrWriteString(&r.Host)
	c.readOrWriteInt8(&r.Operation)
	c.readOrWriteInt8(&r.PermissionType)
	c.readOrWriteTaggedFields()
}

// RemoveAccessControlEntryRecord removes the ACL with the given id.
type RemoveAccessControlEntryRecord struct {
	ID [16]byte
}

// RecordType implements Record.
func (*RemoveAccessControlEntryRecord) RecordType() RecordType { return KeyRemoveAccessControlEntry }

func (r *RemoveAccessControlEntryRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteUUID(&r.ID)
	c.readOrWriteTaggedFields()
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

func (r *UserScramCredentialRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&r.Name)
	c.readOrWriteInt8(&r.Mechanism)
	c.readOrWriteBytes(&r.Salt)
	c.readOrWriteBytes(&r.StoredKey)
	c.readOrWriteBytes(&r.ServerKey)
	c.readOrWriteInt32(&r.Iterations)
	c.readOrWriteTaggedFields()
}

// RemoveUserScramCredentialRecord removes a user's SCRAM credential.
type RemoveUserScramCredentialRecord struct {
	Name      string
	Mechanism int8
}

// RecordType implements Record.
func (*RemoveUserScramCredentialRecord) RecordType() RecordType { return KeyRemoveUserScramCredential }

func (r *RemoveUserScramCredentialRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&r.Name)
	c.readOrWriteInt8(&r.Mechanism)
	c.readOrWriteTaggedFields()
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

func (r *DelegationTokenRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&r.Owner)
	c.readOrWriteString(&r.Requester)
	readOrWriteArray(c, &r.Renewers, 1, c.readOrWriteString)
	c.readOrWriteInt64(&r.IssueTimestamp)
	c.readOrWriteInt64(&r.MaxTimestamp)
	c.readOrWriteInt64(&r.ExpirationTimestamp)
	c.readOrWriteString(&r.TokenID)
	c.readOrWriteTaggedFields()
}

// RemoveDelegationTokenRecord removes a delegation token.
type RemoveDelegationTokenRecord struct {
	TokenID string
}

// RecordType implements Record.
func (*RemoveDelegationTokenRecord) RecordType() RecordType { return KeyRemoveDelegationToken }

func (r *RemoveDelegationTokenRecord) readOrWriteFields(c *fieldCodec) {
	c.readOrWriteString(&r.TokenID)
	c.readOrWriteTaggedFields()
}
