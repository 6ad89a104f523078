package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/retry"
)

// replicaDir asks for a replica in a log directory of its broker (KIP-113).
type replicaDir struct {
	client.TopicPartition

	broker int32
	dir    string
}

func (d replicaDir) String() string { return fmt.Sprintf("%s-%d", d.TopicPartition, d.broker) }

// findReplicas returns where each of the replicas is now.
func (t *reassignTool) findReplicas(ctx context.Context, wanted []replicaDir) ([]client.ReplicaFiles, error) {
	var brokers []int32
	var partitions []client.TopicPartition
	for _, d := range wanted {
		brokers, partitions = append(brokers, d.broker), append(partitions, d.TopicPartition)
	}
	disks, failures := t.cl.DescribeDisks(ctx, brokers, partitions)
	found := make([]client.ReplicaFiles, len(wanted))
	for i, d := range wanted {
		if err := failures[d.broker]; err != nil {
			return nil, wrapInExecutionException(err)
		}
		found[i] = disks[d.broker].Replicas[d.TopicPartition]
	}
	return found, nil
}

// verifyDirs prints the state of the moves between directories, and reports whether none is left.
func (t *reassignTool) verifyDirs(ctx context.Context, wanted []replicaDir) (done bool, _ error) {
	found, err := t.findReplicas(ctx, wanted)
	if err != nil {
		return false, err
	}
	done, lines := true, make([]string, len(wanted))
	for i, d := range wanted {
		switch now := found[i]; {
		case now.Dir == "":
			lines[i] = fmt.Sprintf("Partition %s is not found in any live log dir on broker %d. There is likely an offline log directory on the broker.", d.TopicPartition, d.broker)
		case now.FutureDir == d.dir:
			lines[i] = fmt.Sprintf("Reassignment of replica %s is still in progress.", d)
		case now.FutureDir != "":
			lines[i] = fmt.Sprintf("Partition %s on broker %d is being moved to log dir %s instead of %s.", d.TopicPartition, d.broker, now.FutureDir, d.dir)
		case now.Dir == d.dir:
			lines[i] = fmt.Sprintf("Reassignment of replica %s completed successfully.", d)
		default:
			lines[i] = fmt.Sprintf("Partition %s on broker %d is not being moved from log dir %s to %s.", d.TopicPartition, d.broker, now.Dir, d.dir)
		}
		done = done && found[i].Dir != "" && found[i].FutureDir == ""
	}
	fmt.Fprintln(t.Out, strings.Join(lines, "\n"))
	return done, nil
}

// cancelDirs cancels the moves between directories, by asking for the directory that each replica is in.
func (t *reassignTool) cancelDirs(ctx context.Context, wanted []replicaDir) error {
	found, err := t.findReplicas(ctx, wanted)
	if err != nil {
		return err
	}
	var back []replicaDir
	for i, d := range wanted {
		if d.dir = found[i].Dir; d.dir != "" && found[i].FutureDir != "" {
			back = append(back, d)
		}
	}
	if len(back) == 0 {
		fmt.Fprint(t.Out, "None of the specified partition moves are active.") // Kafka's tool ends no line here.
	}
	return t.moveToDirs(ctx, back)
}

// moveToDirs starts moves between directories. It waits for replicas that their brokers do not have yet.
func (t *reassignTool) moveToDirs(ctx context.Context, pending []replicaDir) error {
	deadline := time.Now().Add(time.Duration(t.o.intValue("timeout", 10_000)) * time.Millisecond)
	for {
		var waiting []replicaDir
		var names []string
		for _, d := range pending {
			switch err := t.cl.MoveToDisk(ctx, d.broker, d.TopicPartition, d.dir); {
			case err == nil:
				fmt.Fprintf(t.Out, "Successfully started moving log directory to %s for replica %s with broker %d \n", d.dir, d.TopicPartition, d.broker)
			case errors.Is(err, kerr.ReplicaNotAvailable):
				waiting, names = append(waiting, d), append(names, d.String())
			default:
				return newAdminCommandException("Failed to alter dir for %s: %s", d, toJavaException(err).message)
			}
		}
		if pending = waiting; len(pending) == 0 {
			return nil
		}
		if time.Now().After(deadline) {
			return t.exitWithOutput("Timed out before log directory move%s could be started for: %s", plural(len(names)), strings.Join(names, ","))
		}
		if err := retry.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
