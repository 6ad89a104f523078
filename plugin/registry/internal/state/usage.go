package state

import (
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/plugin/registry/internal/record"
	"github.com/moldau-broker/moldau/protocol/config"
)

// The topic names the user of a record in a header. So each node knows what a user has stored, also after a restart
// and after compaction. Records of other registries, and imported ones, belong to nobody.

const (
	// recordOverhead is about the memory of a version in the trees of an image.
	recordOverhead = 512
	// entryOverhead is about the memory of a reference, a tag, a property or a rule, whose JSON may be tiny.
	entryOverhead = 64
)

// charge is what the newest record of a key costs its user.
type charge struct {
	user  string
	bytes int64
}

// costOf estimates the memory of a record with a value. An entry is a comma between the strings of its JSON.
func costOf(r record.Record) int64 {
	return int64(recordOverhead + 2*len(r.Key) + len(r.Value) + entryOverhead*textfile.CountJSONSigns(r.Value, ","))
}

// account lets a record replace the earlier one of its key.
func (im *Image) account(r record.Record) {
	if old, ok := im.charges.Get(string(r.Key)); ok {
		im.charges.Delete(string(r.Key))
		im.addUsage(old.user, -old.bytes)
	}
	if r.User != "" && r.Value != nil {
		c := charge{r.User, costOf(r)}
		im.charges.Set(string(r.Key), c)
		im.addUsage(c.user, c.bytes)
	}
}

func (im *Image) addUsage(user string, bytes int64) {
	if bytes += im.Usage(user); bytes == 0 {
		im.usage.Delete(user)
	} else {
		im.usage.Set(user, bytes)
	}
}

// Usage returns the bytes that a user has stored.
func (im *Image) Usage(user string) int64 {
	bytes, _ := im.usage.Get(user)
	return bytes
}

// Charge makes the records of a decision the user's. It refuses records that would take
// the user beyond limit bytes. Records that free as much as they take always pass.
func (im *Image) Charge(records []record.Record, user string, limit int64) error {
	var more int64
	for i, r := range records {
		if old, _ := im.charges.Get(string(r.Key)); old.user == user {
			more -= old.bytes
		}
		// No request removes a record of these two types, and the image does not keep them.
		if key, _ := record.ParseKey(r.Key); r.Value != nil && key.Type != record.TypeNoop && key.Type != record.TypeClearSubject {
			records[i].User = user
			more += costOf(r)
		}
	}
	if used := im.Usage(user); more > 0 && used+more > limit {
		return Errorf(NotPermitted, "%s has stored %d bytes in the registry, and this change needs %d more, but %s is %d. "+
			"Delete versions with permanent=true, or raise that setting.", user, used, more, config.RegistryUserBytes, limit)
	}
	return nil
}
