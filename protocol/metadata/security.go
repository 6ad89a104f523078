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

func (r *AccessControlEntryRecord) fields(c *codec) {
	c.uuid(&r.ID)
	c.int8(&r.ResourceType)
	c.string(&r.ResourceName)
	c.int8(&r.PatternType)
	c.string(&r.Principal)
	c.string(&r.Host)
	c.int8(&r.Operation)
	c.int8(&r.PermissionType)
	c.taggedFields()
}

// RemoveAccessControlEntryRecord removes the ACL with the given id.
type RemoveAccessControlEntryRecord struct {
	ID [16]byte
}

// RecordType implements Record.
func (*RemoveAccessControlEntryRecord) RecordType() RecordType { return KeyRemoveAccessControlEntry }

func (r *RemoveAccessControlEntryRecord) fields(c *codec) {
	c.uuid(&r.ID)
	c.taggedFields()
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

func (r *UserScramCredentialRecord) fields(c *codec) {
	c.string(&r.Name)
	c.int8(&r.Mechanism)
	c.bytes(&r.Salt)
	c.bytes(&r.StoredKey)
	c.bytes(&r.ServerKey)
	c.int32(&r.Iterations)
	c.taggedFields()
}

// RemoveUserScramCredential removes a user's SCRAM credential.
type RemoveUserScramCredential struct {
	Name      string
	Mechanism int8
}

// RecordType implements Record.
func (*RemoveUserScramCredential) RecordType() RecordType { return KeyRemoveUserScramCredential }

func (r *RemoveUserScramCredential) fields(c *codec) {
	c.string(&r.Name)
	c.int8(&r.Mechanism)
	c.taggedFields()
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

func (r *DelegationTokenRecord) fields(c *codec) {
	c.string(&r.Owner)
	c.string(&r.Requester)
	readOrWriteArray(c, &r.Renewers, 1, c.string)
	c.int64(&r.IssueTimestamp)
	c.int64(&r.MaxTimestamp)
	c.int64(&r.ExpirationTimestamp)
	c.string(&r.TokenID)
	c.taggedFields()
}

// RemoveDelegationTokenRecord removes a delegation token.
type RemoveDelegationTokenRecord struct {
	TokenID string
}

// RecordType implements Record.
func (*RemoveDelegationTokenRecord) RecordType() RecordType { return KeyRemoveDelegationToken }

func (r *RemoveDelegationTokenRecord) fields(c *codec) {
	c.string(&r.TokenID)
	c.taggedFields()
}
