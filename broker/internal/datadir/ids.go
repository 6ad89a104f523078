package datadir

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"uuid"

	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// NewID returns a random id. As in Kafka, its base64 form never starts with a dash, because
// command-line tools would mistake it for a flag.
func NewID() kafkaid.ID {
	for {
		if id := kafkaid.ID(uuid.NewV4()); !strings.HasPrefix(id.String(), "-") {
			return id
		}
	}
}

// reservedIDFile is the name of the file that stores the directory id until meta.properties is
// written.
const reservedIDFile = ".moldau_directory_id"

// ReserveID returns the id that an empty directory will be formatted with. The id is
// saved to survive a restart, because other nodes may already have stored it in their voter
// set.
func (d *Dir) ReserveID() (kafkaid.ID, error) {
	path := filepath.Join(d.Path, reservedIDFile)
	if stored, err := vfs.ReadFile(d.FS, path); err == nil && len(stored) == 16 {
		return kafkaid.ID(stored), nil
	}
	if err := d.FS.MkdirAll(d.Path, vfs.DirMode); err != nil {
		return kafkaid.ID{}, err
	}
	id := NewID()
	return id, errors.Join(d.FS.SyncDir(filepath.Dir(d.Path)), vfs.WriteFileAtomic(d.FS, path, id[:]))
}

// newClusterID returns a cluster id for formatting an empty data directory. It is used if the user
// has not configured an id.
func newClusterID(s *settings.Settings) (string, error) {
	switch {
	case s.IsSingleNode():
		return formatAsVersion4UUID(NewID()), nil
	case len(s.Quorum.Voters) > 0:
		return clusterIDFromVoters(s.Quorum.Voters), nil
	}
	return "", &settings.Error{
		Name: "controller.quorum.bootstrap.servers", Value: strings.Join(s.Quorum.Servers, ","),
		Mend: "a node with an empty data directory needs the id of the cluster that it joins; format the directory by " +
			"kafka-storage format --cluster-id ID, or name the controllers in controller.quorum.voters",
	}
}

// clusterIDFromVoters derives the id of a new cluster from its static voters. All nodes with the same
// list get the same id without communicating. Nodes with different lists reject each other
// because their cluster ids differ.
func clusterIDFromVoters(voters []settings.Voter) string {
	h := sha256.New()
	for _, v := range voters {
		fmt.Fprintln(h, v)
	}
	return ClusterIDFromHash(h.Sum(nil))
}

// ClusterIDFromHash turns a hash of at least 16 bytes into a cluster id that does not begin with a dash.
func ClusterIDFromHash(sum []byte) string {
	for {
		if id := formatAsVersion4UUID(kafkaid.ID(sum)); !strings.HasPrefix(id, "-") {
			return id
		}
		next := sha256.Sum256(sum)
		sum = next[:]
	}
}

// formatAsVersion4UUID sets the version and variant bits of a random (version 4) UUID in id. It returns
// the result in Kafka's base64 format.
func formatAsVersion4UUID(id kafkaid.ID) string {
	id[6] = id[6]&0x0f | 0x40
	id[8] = id[8]&0x3f | 0x80
	return id.String()
}
