package brokertest

import "github.com/moldau-broker/moldau/broker/internal/harness/testcluster"

// Event is the result of a client's request for one topic or group, or the cause of a rebalance; see [Cluster.Events].
type Event struct {
	// Kind is "request", or one of the causes of a rebalance: "member-joined", "member-removed" and "group-changed".
	Kind            string
	ClientID        string
	Principal       string
	API             string // Such as Produce. It is empty for a rebalance.
	Topic           string
	Group           string
	TransactionalID string
	// Error is Kafka's name of the error, such as MESSAGE_TOO_LARGE, or "". It is CONNECTION_CLOSED if the broker
	// has closed the connection instead of responding.
	Error string
	// Reason explains the error or the rebalance. The text can change in any release.
	Reason   string
	Injected bool // A fault or a Handler has caused the error.
	Count    int  // The number of equal requests that the event stands for.
}

// Events returns what the clients have done since the last reset, in the order in which each event first occurred.
// A request appears once the broker has answered it. The cluster keeps 2,000 events, and 250 of one client.
func (c *Cluster) Events() []Event {
	return convertAll(c.cluster.Events(), func(e testcluster.Event) Event { return Event(e) })
}

// Story describes the [Cluster.Events] for a person, with hints at likely mistakes such as a misspelt topic. A failed
// test prints it. The text can change in any release.
func (c *Cluster) Story() string { return c.cluster.Story(testcluster.LinesInReport) }
