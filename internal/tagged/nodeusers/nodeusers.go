// Package nodeusers has the tagged fields about the users as which nodes log in to each other. Apache Kafka ignores them.
package nodeusers

import "github.com/moldau-broker/moldau/internal/tagged"

// With these fields of DescribeUserScramCredentials, a client asks for the users. It needs the permission Describe on the cluster.
const (
	Ask    tagged.Field[struct{}] = tagged.NodeUsers // In the request.
	Answer tagged.Field[[]string] = tagged.NodeUsers // In the response.
)

// FromSettings marks an AlterUserScramCredentials request with which a node applies its own settings. Only such a request
// may give these users a password that the controller does not have.
const FromSettings tagged.Field[struct{}] = tagged.NodeUsers

// Edits is in an AlterUserScramCredentials request without other changes. It has a text for each user whose entry in
// moldau.users a node has applied. The controller stores the texts, and does not read them.
const Edits tagged.Field[map[string]string] = tagged.UserEdits
