// Package nodeusers lets a client ask as which users a node logs in to other nodes. It uses a tagged field of
// DescribeUserScramCredentials, which Apache Kafka ignores. The client needs the permission Describe on the cluster.
package nodeusers

import "github.com/moldau-broker/moldau/protocol/tagged"

// The fields.
const (
	Ask    tagged.Field[struct{}] = tagged.NodeUsers // In the request.
	Answer tagged.Field[[]string] = tagged.NodeUsers // In the response.
)
