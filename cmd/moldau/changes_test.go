package main

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/brokertest"
	"github.com/moldau-broker/moldau/cmd/moldau/internal/kafkatools"
	"github.com/moldau-broker/moldau/internal/testkit/slow"
)

// TestChanges plays testdata/changes.txt, which says what each command does to a cluster.
func TestChanges(t *testing.T) {
	slow.Test(t)
	script := must(os.ReadFile("testdata/changes.txt"))
	t.Chdir(t.TempDir())
	for _, part := range strings.Split(string(script), "\n## ")[1:] {
		name, steps, _ := strings.Cut(part, "\n")
		t.Run(name, func(t *testing.T) {
			mb := brokertest.Start(t, brokertest.Nodes(3), brokertest.Topic("t", 2), brokertest.Config(
				"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS", "default.replication.factor=2"))
			for i := range 10 { // Offset 3 of partition 0 has the time 1970-01-01T00:00:04Z.
				mb.Produce("t", brokertest.Record{Value: []byte("x"), Time: time.Unix(int64(i+1), 0)})
			}
			before := describeCluster(t, mb)
			for _, step := range strings.Split(steps, "\n$ ")[1:] {
				line, want, _ := strings.Cut(step, "\n")
				out, code := runStep(t, mb, line)
				after := describeCluster(t, mb)
				var got []string
				if code != 0 {
					got = append(got, fmt.Sprint("exit ", code))
				}
				for _, key := range slices.Sorted(maps.Keys(before)) {
					if after[key] == "" {
						got = append(got, key+" is gone")
					}
				}
				for _, key := range slices.Sorted(maps.Keys(after)) {
					if after[key] != before[key] {
						got = append(got, key+": "+after[key])
					}
				}
				if got, want := strings.Join(got, "\n"), strings.TrimSpace(want); got != want {
					t.Errorf("$ %s\n%s\nchanged:\n%s\nwant:\n%s", line, out, got, want)
				}
				before = after
			}
		})
	}
}

// runStep runs a line of testdata/changes.txt, and returns its output and exit code.
func runStep(t *testing.T, mb *brokertest.Cluster, line string) (string, int) {
	line, input, _ := strings.Cut(line, " <<< ")
	if err := os.WriteFile("input", []byte(strings.ReplaceAll(input, `\n`, "\n")), 0o600); err != nil {
		t.Fatal(err)
	}
	words := strings.Fields(line)
	args := append([]string{"--bootstrap-server", strings.Join(mb.Addrs(), ",")}, words[1:]...)
	var out bytes.Buffer
	switch words[0] {
	case "stop", "start":
		map[string]func(...int){"stop": mb.Stop, "start": mb.Restart}[words[0]](int(words[1][0] - '0'))
		return "", 0
	case "moldau":
		stdout, stderr, code := executeCommand(t, input, slices.Concat(args[2:], args[:2])...)
		return stdout + stderr, code
	case "kafka-cluster": // Its options follow the subcommand.
		args = slices.Concat(args[2:], args[:2])
	}
	code := kafkatools.Run(t.Context(), &kafkatools.Env{In: strings.NewReader(input), Out: &out, Err: &out}, words[0], args)
	return out.String(), code
}

// describeCluster returns all that a command can change. It shares no code with the commands.
func describeCluster(t *testing.T, mb *brokertest.Cluster) map[string]string {
	mb.Settle()
	// A node that knows of this deletion has also applied all changes before it.
	mb.CreateTopic("barrier", 1)
	mb.DeleteTopic("barrier")
	cl := must(kgo.NewClient(kgo.SeedBrokers(mb.Addrs()...)))
	defer cl.Close()
	adm, ctx, state := kadm.NewClient(cl), t.Context(), map[string]string{}
	set := func(value any, key string, args ...any) { state[fmt.Sprintf(key, args...)] = fmt.Sprint(value) }
	topics := must(adm.ListTopics(ctx))
	starts, ends := must(adm.ListStartOffsets(ctx)), must(adm.ListEndOffsets(ctx))
	topics.EachPartition(func(p kadm.PartitionDetail) {
		set(fmt.Sprintf("%d partitions, %d replicas", len(topics[p.Topic].Partitions), len(p.Replicas)), "topic %s", p.Topic)
		if end := ends[p.Topic][p.Partition].Offset; end > 0 {
			set(fmt.Sprintf("%d to %d", starts[p.Topic][p.Partition].Offset, end), "records of %s-%d", p.Topic, p.Partition)
		}
		if p.Topic == "placed" { // The replicas of other topics are drawn.
			set(fmt.Sprint(p.Leader, " of ", p.Replicas), "leader of %s-%d", p.Topic, p.Partition)
		}
	})
	configs := slices.Concat(must(adm.DescribeTopicConfigs(ctx, topics.Names()...)), must(adm.DescribeBrokerConfigs(ctx, 1)))
	for _, resource := range configs {
		for _, c := range resource.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig || resource.Name == "1" && strings.HasPrefix(c.Source.String(), "DYNAMIC") {
				set(c.MaybeValue(), "%s of %s", c.Key, strings.Replace(resource.Name, "1", c.Source.String(), 1))
			}
		}
	}
	for name, g := range must(adm.ListGroups(ctx)) {
		set(g.State, "group %s", name)
		if g.ProtocolType == "share" {
			must(adm.DescribeShareGroupOffsets(ctx, name))[name].Offsets.Each(func(o kadm.ShareOffset) { set(o.StartOffset, "%s in %s-%d", name, o.Topic, o.Partition) })
		} else {
			must(adm.FetchOffsets(ctx, name)).Each(func(o kadm.OffsetResponse) { set(o.At, "%s in %s-%d", name, o.Topic, o.Partition) })
		}
	}
	everyACL := kadm.NewACLs().AnyResource().ResourcePatternType(kadm.ACLPatternAny).Operations().Allow().AllowHosts().Deny().DenyHosts()
	for _, a := range must(adm.DescribeACLs(ctx, everyACL))[0].Described {
		set(a.Permission, "%s from %s may %v %v %v %s", a.Principal, a.Host, a.Operation, a.Pattern, a.Type, a.Name)
	}
	for name, u := range must(adm.DescribeUserSCRAMs(ctx)) {
		for _, c := range u.CredInfos {
			set(c.Iterations, "%v of %s", c.Mechanism, name)
		}
	}
	for _, q := range must(adm.DescribeClientQuotas(ctx, false, nil)) {
		for _, v := range q.Values {
			set(v.Value, "%s of %v", v.Key, q.Entity)
		}
	}
	for _, f := range must((&kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1", NodeID: -1}).RequestWith(ctx, cl)).FinalizedFeatures {
		set(f.MaxVersionLevel, "%s", f.Name)
	}
	for _, b := range must((&kmsg.DescribeClusterRequest{EndpointType: 1, IncludeFencedBrokers: true}).RequestWith(ctx, cl)).Brokers {
		set(map[bool]string{true: "fenced", false: "up"}[b.IsFenced], "broker %d", b.NodeID)
	}
	return state
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
