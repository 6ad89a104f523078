package testapi

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"reflect"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/testcluster"
	"github.com/moldau-broker/moldau/broker/testapi/schema"
)

// Operation is one operation of the API.
type Operation struct {
	Command string // The words after `moldau test`.
	Method  string
	Path    string // Below BasePath. It may contain fields of the input as {name}.
	Summary string
	Input   *schema.Schema // An object with all fields, wherever they are in the request; see LocationOf.

	output *schema.Schema
	run    func(ctx context.Context, s *Server, input map[string]any) (any, error)
}

// The parts of an HTTP request in which an input field can be sent.
const (
	InPath  = "path"
	InQuery = "query"
	InBody  = "body"
)

// LocationOf returns where an input field goes in the HTTP request: the path, the query or the
// body.
func (op *Operation) LocationOf(field string) string {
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
		onCluster("status", "GET /status", "Show the nodes and their addresses", call.describeCluster),
		onCluster("reset", "POST /reset", "Remove all topics, groups, transactions and faults", call.resetCluster),

		onCluster("topics list", "GET /topics", "List the topics", call.listTopics),
		onCluster("topics create", "POST /topics", "Create a topic and wait until it is served", call.createTopic),
		onCluster("topics describe", "GET /topics/{topic}", "Show the leaders and offsets of a topic", call.describeTopic),
		onCluster("topics delete", "DELETE /topics/{topic}", "Delete a topic", call.deleteTopic),
		onCluster("produce", "POST /topics/{topic}/records", "Write records", call.produceRecords),
		onCluster("records", "GET /topics/{topic}/records", "Read records", call.readRecords),
		onCluster("group", "GET /groups/{group}", "Show the state and the offsets of a group", call.describeGroup),
		onCluster("request", "POST /requests", "Send any request of Kafka's protocol", call.sendKafkaRequest),

		onCluster("wait topic", "POST /wait/topic", "Wait until all nodes know a working leader for each partition", call.waitForTopic),
		onCluster("wait records", "POST /wait/records", "Wait until a topic has at least this many records, and return them", call.waitForRecords),
		onCluster("wait group-stable", "POST /wait/group-stable", "Wait until a group has finished its rebalance", call.waitForStableGroup),
		onCluster("wait group-end", "POST /wait/group-end", "Wait until a group has committed all records of a topic", call.waitForGroupAtEnd),
		onCluster("wait group-offset", "POST /wait/group-offset", "Wait until a group has committed this offset or a higher one", call.waitForGroupOffset),
		onCluster("wait transaction", "POST /wait/transaction", "Wait until a transaction is committed or aborted", call.waitForTransactionEnd),
		onCluster("wait fault", "POST /wait/fault", "Wait until this many requests have matched a fault", call.waitForFault),
		onCluster("wait leader", "POST /wait/leader", "Wait for the leader of a partition", call.waitForLeader),
		onCluster("wait controller", "POST /wait/controller", "Wait for the active controller", call.waitForController),
		onCluster("wait settled", "POST /wait/settled", "Wait until lost nodes have left the metadata and all others are in sync", call.waitUntilSettled),

		onCluster("faults add", "POST /faults", "Disturb or observe requests of clients", call.addFault),
		onCluster("faults list", "GET /faults", "List the faults", call.listFaults),
		onCluster("faults describe", "GET /faults/{id}", "Show the requests that have matched a fault", call.describeFault),
		onCluster("faults decide", "POST /faults/{id}/requests/{number}", "Decide what happens to a held request", call.decideHeldRequest),
		onCluster("faults remove", "DELETE /faults/{id}", "Remove a fault", call.removeFault),
		onCluster("faults clear", "DELETE /faults", "Remove all faults", call.removeAllFaults),

		onNodes("crash", "Cut the power of nodes: they lose what was not fsynced", (*testcluster.Cluster).Crash),
		onNodes("kill", "Stop nodes like kill -9: they keep what they have written", (*testcluster.Cluster).Kill),
		onNodes("stop", "Shut nodes down like SIGTERM", (*testcluster.Cluster).Stop),
		onNodes("restart", "Start nodes again with their data", (*testcluster.Cluster).Restart),
		onNodes("pause", "Make nodes unresponsive; connections of clients stay open", (*testcluster.Cluster).Pause),
		onNodes("resume", "End a pause", (*testcluster.Cluster).Resume),
		onCluster("cut", "POST /cut", "Break connections and refuse new ones", call.cutNetwork),
		onCluster("heal", "POST /heal", "End all cuts", call.healNetwork),
		onCluster("advance", "POST /advance", "Skip time: members, transactions, offsets and records expire", call.advanceTime),
		onCluster("emulate", "POST /emulate", "Offer only the API versions of an older Kafka until the next reset", call.emulateVersion),

		onCluster("snapshots save", "POST /snapshots", "Save the data of a cluster; replaces a snapshot with the same name", call.saveSnapshot),
		onServer("snapshots list", "GET /snapshots", "List the snapshots", call.listSnapshots),
		onCluster("snapshots restore", "POST /snapshots/{snapshot}/restore", "Reset a cluster to a snapshot", call.restoreSnapshot),
		onServer("snapshots fork", "POST /snapshots/{snapshot}/fork", "Serve a snapshot as another cluster on other ports", call.forkSnapshot),
		onServer("snapshots delete", "DELETE /snapshots/{snapshot}", "Delete a snapshot", call.deleteSnapshot),
		onServer("clusters start", "POST /clusters", "Start another cluster", call.startCluster),
		onServer("clusters list", "GET /clusters", "List the clusters", call.listClusters),
		onServer("clusters delete", "DELETE /clusters/{name}", "Stop a further cluster or a fork, and drop its data", call.deleteCluster),
	}
}

// call is one running operation.
type call struct {
	ctx     context.Context
	server  *Server
	cluster *servedCluster // The cluster that the request names, or the main cluster.
}

// empty is the input or output of an operation that has no fields.
type empty struct{}

// onServer defines an operation that belongs to no cluster.
func onServer[In, Out any](command, route, summary string, handle func(call, In) (Out, error)) *Operation {
	op := &Operation{Command: command, Summary: summary, Input: schema.For(reflect.TypeFor[In]()), output: schema.For(reflect.TypeFor[Out]())}
	op.Method, op.Path, _ = strings.Cut(route, " ")
	op.run = func(ctx context.Context, s *Server, input map[string]any) (any, error) {
		var in In
		name, _ := input["cluster"].(string)
		cluster, err := s.findCluster(cmp.Or(name, mainCluster))
		if err := errors.Join(err, convertByJSON(input, &in)); err != nil {
			return nil, err
		}
		return handle(call{ctx, s, cluster}, in)
	}
	return op
}

// onCluster defines an API operation that acts on one cluster. The query parameter "cluster"
// selects that cluster.
func onCluster[In, Out any](command, route, summary string, handle func(call, In) (Out, error)) *Operation {
	op := onServer(command, route, summary, handle)
	op.Input.Properties["cluster"] = &schema.Schema{Types: []string{"string"}, Default: mainCluster, Description: "The name of the cluster or fork."}
	return op
}

type nodesInput struct {
	Nodes []int `json:"nodes,omitzero" doc:"The numbers of the nodes, from 1. Default: all nodes."`
}

// onNodes defines an operation that changes the state of nodes.
func onNodes(command, summary string, change func(*testcluster.Cluster, ...int) error) *Operation {
	return onCluster(command, "POST /"+command, summary, func(c call, in nodesInput) (clusterState, error) {
		return c.stateAfter(change(c.cluster.Cluster, in.Nodes...))
	})
}
