package testapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/harness/testcluster"
	"github.com/moldau-broker/moldau/internal/apischema"
)

// Operation is one operation of the API.
type Operation struct {
	Command string // The words after `moldau test`.
	Method  string
	Path    string // Below BasePath. It may contain fields of the input as {name}.
	Summary string
	Input   *apischema.Schema // An object with all fields, wherever they are in the request; see InputFieldLocation.

	output *apischema.Schema
	run    func(ctx context.Context, s *Server, input map[string]any) (any, error)
}

// The parts of an HTTP request in which an input field can be sent.
const (
	InPath  = "path"
	InQuery = "query"
	InBody  = "body"
)

// InputFieldLocation returns where an input field goes in the HTTP request: the path, the query or the
// body.
func (op *Operation) InputFieldLocation(field string) string {
	switch {
	case strings.Contains(op.Path, "{"+field+"}"):
		return InPath
	case field == "cluster" || op.Method != http.MethodPost:
		return InQuery
	}
	return InBody
}

// Operations returns all operations of the API.
func Operations() []*Operation {
	return []*Operation{
		newClusterOperation("status", "GET /status", "Show the nodes and their addresses", operationContext.describeCluster),
		newClusterOperation("reset", "POST /reset", "Remove all topics, groups, transactions and faults", operationContext.resetCluster),
		newClusterOperation("log", "GET /log", "Show the last lines of the log", operationContext.readLog),
		newClusterOperation("story", "GET /story", "Tell what the clients did, with hints at likely mistakes", operationContext.tellStory),
		newClusterOperation("events", "GET /events", "List the requests of clients, their errors, and the causes of rebalances", operationContext.listEvents),

		newClusterOperation("topics list", "GET /topics", "List the topics", operationContext.listTopics),
		newClusterOperation("topics create", "POST /topics", "Create a topic and wait until it is served", operationContext.createTopic),
		newClusterOperation("topics describe", "GET /topics/{topic}", "Show the leaders and offsets of a topic", operationContext.describeTopic),
		newClusterOperation("topics delete", "DELETE /topics/{topic}", "Delete a topic", operationContext.deleteTopic),
		newClusterOperation("produce", "POST /topics/{topic}/records", "Write records", operationContext.produceRecords),
		newClusterOperation("records", "GET /topics/{topic}/records", "Read records", operationContext.readRecords),
		newClusterOperation("age", "POST /topics/{topic}/age", "Make the records of a topic look older to consumers", operationContext.ageRecords),
		newClusterOperation("groups", "GET /groups", "List the groups", operationContext.listGroups),
		newClusterOperation("group", "GET /groups/{group}", "Show the state and the offsets of a group", operationContext.describeGroup),
		newClusterOperation("evict", "POST /evict", "Remove one member from a group", operationContext.evictMember),
		newClusterOperation("rebalance", "POST /rebalance", "Make all members of a group join again", operationContext.rebalanceGroup),
		newClusterOperation("request", "POST /requests", "Send any request of Kafka's protocol", operationContext.sendKafkaRequest),

		newClusterOperation("wait topic", "POST /wait/topic", "Wait until all nodes know a working leader for each partition", operationContext.waitForTopic),
		newClusterOperation("wait records", "POST /wait/records", "Wait until a topic has at least this many records, and return them", operationContext.waitForRecords),
		newClusterOperation("wait group-stable", "POST /wait/group-stable", "Wait until a group has finished its rebalance", operationContext.waitForStableGroup),
		newClusterOperation("wait group-end", "POST /wait/group-end", "Wait until a group has committed all records of a topic", operationContext.waitForGroupCaughtUp),
		newClusterOperation("wait group-offset", "POST /wait/group-offset", "Wait until a group has committed this offset or a higher one", operationContext.waitForGroupOffset),
		newClusterOperation("wait transaction", "POST /wait/transaction", "Wait until a transaction is committed or aborted", operationContext.waitForTransactionEnd),
		newClusterOperation("wait fault", "POST /wait/fault", "Wait until this many requests have matched a fault", operationContext.waitForFaultHitCount),
		newClusterOperation("wait leader", "POST /wait/leader", "Wait for the leader of a partition", operationContext.waitForLeader),
		newClusterOperation("wait controller", "POST /wait/controller", "Wait for the active controller", operationContext.waitForController),
		newClusterOperation("wait settled", "POST /wait/settled", "Wait until lost nodes have left the metadata and all others are in sync", operationContext.waitUntilStable),

		newClusterOperation("faults add", "POST /faults", "Inject a fault into client requests, or observe them", operationContext.addFault),
		newClusterOperation("faults list", "GET /faults", "List the faults", operationContext.listFaults),
		newClusterOperation("faults describe", "GET /faults/{id}", "Show the requests that have matched a fault", operationContext.describeFault),
		newClusterOperation("faults decide", "POST /faults/{id}/requests/{number}", "Decide what happens to a held request", operationContext.applyHeldRequestDecision),
		newClusterOperation("faults remove", "DELETE /faults/{id}", "Remove a fault", operationContext.removeFault),
		newClusterOperation("faults verify", "POST /faults/verify", "Fail if a fault that was added since the last call has never fired", operationContext.verifyFaults),
		newClusterOperation("faults clear", "DELETE /faults", "Remove all faults", operationContext.removeAllFaults),

		newNodeLifecycleOperation("crash", "Simulate a power failure, which loses records only with moldau.log.sync=false", (*testcluster.Cluster).Crash),
		newNodeLifecycleOperation("kill", "Stop nodes like kill -9: they keep what they have written", (*testcluster.Cluster).Kill),
		newNodeLifecycleOperation("stop", "Shut nodes down like SIGTERM", (*testcluster.Cluster).Stop),
		newNodeLifecycleOperation("restart", "Start nodes again with their data", (*testcluster.Cluster).Restart),
		newNodeLifecycleOperation("pause", "Make nodes unresponsive; connections of clients stay open", (*testcluster.Cluster).Pause),
		newNodeLifecycleOperation("resume", "End a pause", (*testcluster.Cluster).Resume),
		newClusterOperation("isolate", "POST /isolate", "Partition the network: break connections and refuse new ones", operationContext.partitionNetwork),
		newClusterOperation("heal", "POST /heal", "End all network partitions", operationContext.healNetwork),
		newClusterOperation("advance", "POST /advance", "Advance the clock: members, transactions, offsets and records expire", operationContext.advanceTime),
		newClusterOperation("emulate", "POST /emulate", "Offer only the API versions of an older Kafka until the next reset", operationContext.limitAPIVersions),

		newClusterOperation("snapshots save", "POST /snapshots", "Save the data of a cluster; replaces a snapshot with the same name", operationContext.saveSnapshot),
		newServerOperation("snapshots list", "GET /snapshots", "List the snapshots", operationContext.listSnapshots),
		newClusterOperation("snapshots restore", "POST /snapshots/{snapshot}/restore", "Reset a cluster to a snapshot", operationContext.restoreSnapshot),
		newServerOperation("snapshots fork", "POST /snapshots/{snapshot}/fork", "Serve a snapshot as another cluster on other ports", operationContext.startClusterFromSnapshot),
		newServerOperation("snapshots delete", "DELETE /snapshots/{snapshot}", "Delete a snapshot", operationContext.deleteSnapshot),
		newServerOperation("clusters start", "POST /clusters", "Start another cluster", operationContext.startCluster),
		newServerOperation("clusters list", "GET /clusters", "List the clusters", operationContext.listClusters),
		newServerOperation("clusters delete", "DELETE /clusters/{name}", "Stop an additional cluster or a fork, and drop its data", operationContext.deleteCluster),
	}
}

// operationContext holds what the handler of one API operation needs.
type operationContext struct {
	ctx     context.Context
	server  *Server
	cluster *namedCluster // The cluster that the request names, or the main cluster.
}

// emptyPayload is the input or output of an operation that has no fields.
type emptyPayload struct{}

// newServerOperation defines an API operation that acts on the whole server, not on one cluster.
func newServerOperation[In, Out any](command, route, summary string, handle func(operationContext, In) (Out, error)) *Operation {
	op := &Operation{Command: command, Summary: summary, Input: apischema.FromType(reflect.TypeFor[In]()), output: apischema.FromType(reflect.TypeFor[Out]())}
	op.Method, op.Path, _ = strings.Cut(route, " ")
	op.run = func(ctx context.Context, s *Server, input map[string]any) (any, error) {
		var in In
		name, _ := input["cluster"].(string)
		cluster, err := s.findCluster(cmp.Or(name, mainCluster))
		if err := errors.Join(err, decodeJSONValueInto(input, &in)); err != nil {
			return nil, err
		}
		c := operationContext{ctx, s, cluster}
		out, err := handle(c, in)
		return out, c.addStoryToTimeout(err)
	}
	return op
}

// newClusterOperation defines an API operation that acts on one cluster. The query parameter "cluster"
// selects that cluster.
func newClusterOperation[In, Out any](command, route, summary string, handle func(operationContext, In) (Out, error)) *Operation {
	op := newServerOperation(command, route, summary, handle)
	op.Input.Properties["cluster"] = &apischema.Schema{Types: []string{"string"}, Default: mainCluster, Description: "The name of the cluster or fork."}
	return op
}

type nodeSelectionInput struct {
	Nodes []int `json:"nodes,omitzero" doc:"The numbers of the nodes, from 1. Default: all nodes."`
}

// newNodeLifecycleOperation defines an operation that changes the state of nodes.
func newNodeLifecycleOperation(command, summary string, change func(*testcluster.Cluster, ...int) error) *Operation {
	return newClusterOperation(command, "POST /"+command, summary, func(c operationContext, in nodeSelectionInput) (clusterState, error) {
		return c.clusterStateAndError(change(c.cluster.Cluster, in.Nodes...))
	})
}
