// Package lineage creates and parses the cluster ids of restored clusters. Each restore assigns a new id, so that old
// and restored nodes reject each other, even if they run Apache Kafka.
//
// An id has Kafka's usual 22 characters, as in gen0001-FFFFFFFFRRRRRR: the generation, which counts restores, a hash F
// of the original cluster's id, and a hash R of the restore's parameters. A drill, which is a read-only test restore,
// has "try" in place of "gen". docs/internals/adr/0025-generations.md has the reasons.
package lineage

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"strconv"
)

// MaxGeneration is the highest generation that an id can have.
const MaxGeneration = 9999

// Origin is the information encoded in a cluster id.
type Origin struct {
	Generation int32 // 0 for a cluster that was never restored.
	Drill      bool
	family     string
}

var restoredID = regexp.MustCompile(`^(gen|try)(\d{4})-([\w-]{8})[\w-]{6}$`)

// Of returns the origin of a cluster id.
func Of(id string) Origin {
	m := restoredID.FindStringSubmatch(id)
	if m == nil {
		return Origin{family: hash(id, 6)}
	}
	generation, _ := strconv.Atoi(m[2]) // Four digits.
	return Origin{int32(generation), m[1] == "try", m[3]}
}

func hash(text string, bytes int) string {
	sum := sha256.Sum256([]byte(text))
	return base64.RawURLEncoding.EncodeToString(sum[:bytes])
}

// NewID returns the id of a cluster that is restored from the backup of the cluster ancestor. The string restore must
// contain every parameter on which the restored nodes must agree.
func NewID(ancestor string, generation int32, drill bool, restore string) string {
	kind := "gen"
	if drill {
		kind = "try"
	}
	return fmt.Sprintf("%s%04d-%s%s", kind, generation, Of(ancestor).family, hash(restore, 4))
}

// AreRelated reports whether two cluster ids are equal, or descend from the same original cluster.
func AreRelated(a, b string) bool { return a == b || Of(a).family == Of(b).family }

// Succeeds reports whether id is a later generation of the cluster earlier. Settings that name earlier then apply to id.
func Succeeds(id, earlier string) bool {
	return AreRelated(id, earlier) && Of(id).Generation > Of(earlier).Generation
}

func describe(id string) string {
	switch o := Of(id); {
	case o.Drill:
		return fmt.Sprintf("a test restore (cluster id %s)", id)
	case o.Generation > 0:
		return fmt.Sprintf("the restored generation %d (cluster id %s)", o.Generation, id)
	}
	return fmt.Sprintf("the cluster from before the restore (cluster id %s)", id)
}

// A Member is a node or a data directory, with the id of its cluster.
type Member struct {
	Name      string // The name for error messages, such as "this node".
	ClusterID string
}

// A MixError means that one cluster would combine nodes or data directories from different restores.
type MixError struct{ A, B Member }

// CheckNoMix returns a *MixError if two members belong to different clusters that are related.
func CheckNoMix(a, b Member) error {
	if a.ClusterID == b.ClusterID || !AreRelated(a.ClusterID, b.ClusterID) {
		return nil
	}
	return &MixError{a, b}
}

func (e *MixError) Error() string {
	a, b := Of(e.A.ClusterID), Of(e.B.ClusterID)
	advice := fmt.Sprintf("To keep the older one, move the restored directories away and run moldau restore undo %d; a "+
		"single lost node needs no restore, but moldau cluster replace. To keep the restored one, move the older "+
		"directories away, because they may have newer records, and restore those nodes from the same restore point, "+
		"or start them empty while the others run", max(a.Generation, b.Generation))
	switch {
	case a.Drill || b.Drill:
		advice = "Give the test restore addresses and directories of its own, or move its directories away; a single lost node needs no restore, but moldau cluster replace"
	case a.Generation == b.Generation:
		advice = "Move the directories of all nodes away, and restore them with the same --restore-point and --brokers, and with --start-over"
	}
	return fmt.Sprintf("%s belongs to %s, and %s to %s; generations never mix. %s", e.A.Name, describe(e.A.ClusterID), e.B.Name, describe(e.B.ClusterID), advice)
}

// OtherClusterAdvice ends the error of a node whose controllers have an unrelated cluster id. Either side may be at fault.
const OtherClusterAdvice = "keep this node's data, which may be the only copy of its records. If a controller has started on an empty disk, " +
	"stop it and give it its data back. If these are the wrong controllers, correct controller.quorum.voters or controller.quorum.bootstrap.servers. " +
	"Only if this node should join the other cluster, move its data directories away"
