package kafkatools

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
)

// aclsByResourcePattern maps resource patterns to their ACL entries. Patterns and entries are printed in the same
// format as in Kafka's Java tools.
type aclsByResourcePattern map[aclResourcePattern]aclEntries

// aclResourcePattern is an ACL resource pattern: a resource type, a name and a pattern type. It is also
// used as a filter to select ACLs.
type aclResourcePattern struct {
	resource    kmsg.ACLResourceType
	name        string
	patternType kmsg.ACLResourcePatternType
}

var (
	everyResource   = aclResourcePattern{kmsg.ACLResourceTypeAny, "", kmsg.ACLResourcePatternTypeAny}
	clusterResource = aclResourcePattern{kmsg.ACLResourceTypeCluster, "kafka-cluster", kmsg.ACLResourcePatternTypeLiteral}
)

func (p aclResourcePattern) String() string {
	return fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)", p.resource, p.name, p.patternType)
}

// aclEntry is an ACL without its resource.
type aclEntry struct {
	principal, host string
	operation       kmsg.ACLOperation
	permission      kmsg.ACLPermissionType
}

func (a aclEntry) String() string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%v, permissionType=%v)", a.principal, a.host, client.ACLOperationName(a.operation), a.permission)
}

// aclEntries is a set of ACL entries. Its String method returns one indented line per entry.
type aclEntries map[aclEntry]bool

func (entries aclEntries) String() string {
	var lines strings.Builder
	for _, a := range keysSortedAsStrings(entries) {
		fmt.Fprintf(&lines, "\t%v\n", a)
	}
	return lines.String()
}

func keysSortedAsStrings[K comparable, V any](m map[K]V) []K {
	keys := slices.Collect(maps.Keys(m))
	client.SortBy(keys, func(k K) string { return fmt.Sprint(k) })
	return keys
}
