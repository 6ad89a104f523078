package kafkatools

import (
	"context"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

var quorumCommand = &commandSpec{
	prog: "kafka-metadata-quorum", help: "Show or change the quorum of the metadata log.",
	params: []argumentSpec{
		{long: "--command-config", help: "a properties file for the admin client; for add-controller, the controller's settings"},
		{long: "--bootstrap-server", required: true, help: "bootstrap brokers, HOST:PORT[,...]"},
		{long: "--bootstrap-controller", refused: "use --bootstrap-server"},
	},
	subs: []*commandSpec{
		{
			prog: "kafka-metadata-quorum describe", help: "Show the leader and the progress of the other nodes.",
			params: []argumentSpec{
				{long: "--status", flag: true, help: "a summary"},
				{long: "--replication", flag: true, help: "a line for each replica"},
				{long: "--human-readable", flag: true, help: "with --replication: show how long ago each time was"},
			},
		},
		{
			prog: "kafka-metadata-quorum add-controller", help: "Make a running controller a voter.",
			params: []argumentSpec{{long: "--dry-run", flag: true, help: "only print the change"}},
		},
		{
			prog: "kafka-metadata-quorum remove-controller", help: "Remove a controller from the voters.",
			params: []argumentSpec{
				{long: "--controller-id", short: "-i", required: true, help: "the controller's node.id"},
				{long: "--controller-directory-id", short: "-d", required: true, help: "its directory id, as describe shows it"},
				{long: "--dry-run", flag: true, help: "only print the change"},
				{long: "--unregister", flag: true, help: "also remove its registration"},
			},
		},
	},
}

// runKafkaMetadataQuorum implements kafka-metadata-quorum.
func runKafkaMetadataQuorum(ctx context.Context, e *Env, args []string) error {
	p, err := quorumCommand.parse(e, args)
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	c := connectionConfig{clientID: "adminclient-1"}
	if c.settings, err = loadProperties(p.stringValue("--command-config")); err != nil {
		return exitWithMessage(e, "Properties file %s does not exist.", p.stringValue("--command-config"))
	}
	switch c.seeds, err = e.parseBootstrapServers(ctx, p.stringValue("--bootstrap-server")); {
	case err != nil:
		err = newKafkaException(noAdminClient)
	case p.command == "add-controller":
		err = addController(ctx, e, p, c)
	case p.command == "remove-controller":
		err = removeController(ctx, e, p, c)
	default:
		err = describeQuorum(ctx, e, p, c)
	}
	return e.exitWithExceptionMessage(err)
}

func describeQuorum(ctx context.Context, e *Env, p *parsedArgs, c connectionConfig) error {
	switch {
	case p.has("--status") && p.has("--replication"):
		return exitWithMessage(e, "Only one of --status or --replication should be specified with describe sub-command")
	case !p.has("--status") && !p.has("--replication"):
		return exitWithMessage(e, "One of --status or --replication must be specified with describe sub-command")
	case p.has("--status") && p.has("--human-readable"):
		return exitWithMessage(e, "The option --human-readable is only supported along with --replication")
	}
	call := "describeMetadataQuorum"
	if p.has("--status") {
		call = "describeCluster"
	}
	cl, err := e.connect(ctx, c.forCall(call))
	if err != nil {
		return wrapInExecutionException(err)
	}
	defer cl.Close()
	meta, err := cl.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	q, nodes, err := cl.DescribeMetadataQuorum(ctx)
	if err != nil {
		return err
	}
	if p.has("--status") {
		printQuorumStatus(e.Out, meta.Cluster, q, nodes)
		return nil
	}
	printQuorumReplicaTable(e.Out, q, p.has("--human-readable"))
	return nil
}

func printQuorumStatus(w io.Writer, clusterID string, q *kmsg.DescribeQuorumResponseTopicPartition, nodes []kmsg.DescribeQuorumResponseNode) {
	leader := findVoterState(q, q.LeaderID)
	slowest := leader
	for _, v := range q.CurrentVoters {
		if v.LogEndOffset < slowest.LogEndOffset {
			slowest = v
		}
	}
	behind := int64(0)
	if slowest.ReplicaID != leader.ReplicaID {
		behind = -1
		if leader.LastCaughtUpTimestamp >= 0 && slowest.LastCaughtUpTimestamp >= 0 {
			behind = leader.LastCaughtUpTimestamp - slowest.LastCaughtUpTimestamp
		}
	}
	for _, line := range [][2]any{
		{"ClusterId", clusterID},
		{"LeaderId", q.LeaderID},
		{"LeaderEpoch", q.LeaderEpoch},
		{"HighWatermark", q.HighWatermark},
		{"MaxFollowerLag", leader.LogEndOffset - slowest.LogEndOffset},
		{"MaxFollowerLagTimeMs", behind},
		{"CurrentVoters", formatQuorumReplicas(q.CurrentVoters, nodes)},
		{"CurrentObservers", formatQuorumReplicas(q.Observers, nodes)},
	} {
		fmt.Fprintf(w, "%-23s %v\n", fmt.Sprint(line[0], ":"), line[1])
	}
}

// quorumReplicaState is the state of a node in the metadata quorum.
type quorumReplicaState = kmsg.DescribeQuorumResponseTopicPartitionReplicaState

func findVoterState(q *kmsg.DescribeQuorumResponseTopicPartition, id int32) quorumReplicaState {
	for _, v := range q.CurrentVoters {
		if v.ReplicaID == id {
			return v
		}
	}
	return quorumReplicaState{ReplicaID: id, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1}
}

// formatQuorumReplicas formats a list of quorum replicas as kafka-metadata-quorum does.
func formatQuorumReplicas(replicas []quorumReplicaState, nodes []kmsg.DescribeQuorumResponseNode) string {
	out := make([]string, len(replicas))
	for i, r := range replicas {
		text := fmt.Sprintf(`{"id": %d`, r.ReplicaID)
		if r.ReplicaDirectoryID != (kafkaid.ID{}) {
			text += fmt.Sprintf(`, "directoryId": "%s"`, kafkaid.ID(r.ReplicaDirectoryID).String())
		}
		var endpoints []string
		for _, n := range nodes {
			if n.NodeID != r.ReplicaID {
				continue
			}
			for _, l := range n.Listeners {
				endpoints = append(endpoints, fmt.Sprintf(`"%s://%s:%d"`, l.Name, l.Host, l.Port))
			}
		}
		if len(endpoints) > 0 {
			text += `, "endpoints": [` + strings.Join(endpoints, ", ") + "]"
		}
		out[i] = text + "}"
	}
	return "[" + strings.Join(out, ", ") + "]"
}

func printQuorumReplicaTable(w io.Writer, q *kmsg.DescribeQuorumResponseTopicPartition, human bool) {
	leader := findVoterState(q, q.LeaderID)
	rows := [][]string{{"NodeId", "DirectoryId", "LogEndOffset", "Lag", "LastFetchTimestamp", "LastCaughtUpTimestamp", "Status"}}
	add := func(r quorumReplicaState, status string) {
		when := func(ms int64) string {
			if ms >= 0 && human {
				return fmt.Sprintf("%d ms ago", time.Since(time.UnixMilli(ms)).Milliseconds())
			}
			return strconv.FormatInt(ms, 10)
		}
		rows = append(rows, []string{
			strconv.Itoa(int(r.ReplicaID)), kafkaid.ID(r.ReplicaDirectoryID).String(), strconv.FormatInt(r.LogEndOffset, 10),
			strconv.FormatInt(leader.LogEndOffset-r.LogEndOffset, 10), when(r.LastFetchTimestamp), when(r.LastCaughtUpTimestamp), status,
		})
	}
	add(leader, "Leader")
	for _, v := range q.CurrentVoters {
		if v.ReplicaID != q.LeaderID {
			add(v, "Follower")
		}
	}
	for _, o := range q.Observers {
		add(o, "Observer")
	}
	printTabSeparatedTable(w, rows)
}

// printTabSeparatedTable prints a table as Kafka's newer tools do: each cell is padded to the width of
// its column and followed by a tab.
func printTabSeparatedTable(w io.Writer, rows [][]string) {
	widths := make([]int, len(rows[0]))
	for _, row := range rows {
		for i, cell := range row {
			widths[i] = max(widths[i], len(cell))
		}
	}
	for _, row := range rows {
		for i, cell := range row {
			fmt.Fprintf(w, "%-*s\t", widths[i], cell)
		}
		fmt.Fprintln(w)
	}
}
