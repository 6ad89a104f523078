package node

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/integration"
)

// sizedNode is a broker to which a benchmark adds objects of one kind.
type sizedNode struct {
	*testing.B

	addr   string
	client *kgo.Client
	admin  *kadm.Client
}

func (n sizedNode) must(err error) {
	if err != nil {
		n.Helper()
		n.Fatal(err)
	}
}

func (n sizedNode) createTopic(name string, partitions int32, settings map[string]*string) {
	_, err := n.admin.CreateTopic(n.Context(), partitions, 1, settings, name)
	n.must(err)
}

func (n sizedNode) addReplicas(count int) {
	const partitions = 1000
	for i := range count / partitions {
		topic := fmt.Sprint("topic-", i)
		n.createTopic(topic, partitions, nil)
		var records []*kgo.Record
		for p := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: topic, Partition: p, Value: []byte("v")})
		}
		n.must(n.client.ProduceSync(n.Context(), records...).FirstErr())
	}
}

func (n sizedNode) addSegments(count int) {
	n.createTopic("t", 1, map[string]*string{"internal.segment.bytes": new("100")})
	for range count {
		n.must(n.client.ProduceSync(n.Context(), &kgo.Record{Topic: "t", Value: []byte("v")}).FirstErr())
	}
}

func (n sizedNode) addGroups(count int) {
	n.createTopic("t", 10, nil)
	var offsets kadm.Offsets
	for p := range int32(10) {
		offsets.AddOffset("t", p, 0, -1)
	}
	for i := range count {
		n.must(n.admin.CommitAllOffsets(n.Context(), fmt.Sprint("group-", i), offsets))
	}
}

func (n sizedNode) addACLs(count int) {
	const perRequest = 1000
	for i := range count / perRequest {
		var topics []string
		for j := range perRequest {
			topics = append(topics, fmt.Sprint("topic-", i, "-", j))
		}
		acls := kadm.NewACLs().Allow("User:reader").Topics(topics...).Operations(kadm.OpRead).ResourcePatternType(kadm.ACLPatternLiteral)
		results, err := n.admin.CreateACLs(n.Context(), acls)
		n.must(err)
		for _, r := range results {
			n.must(r.Err)
		}
	}
}

func (n sizedNode) addConnections(count int) {
	answer := make([]byte, 64<<10)
	for range count {
		c, err := net.Dial("tcp", n.addr)
		n.must(err)
		n.Cleanup(func() { c.Close() })
		_, err = c.Write(encodeAPIVersionsRequest())
		n.must(err)
		_, err = readFrame(c, answer)
		n.must(err)
	}
}

// BenchmarkMemory measures the table in docs/guide/sizing.md: how much a node's anonymous memory grows for each object,
// with the garbage that their creation has left. Run it with -benchtime 1x.
func BenchmarkMemory(b *testing.B) {
	for _, kind := range []struct {
		name  string
		count int
		add   func(sizedNode, int)
	}{
		{"replica", 10_000, sizedNode.addReplicas},
		{"segment", 10_000, sizedNode.addSegments},
		{"group", 100_000, sizedNode.addGroups},
		{"acl", 100_000, sizedNode.addACLs},
		{"connection", 5000, sizedNode.addConnections},
	} {
		b.Run(kind.name, func(b *testing.B) {
			broker := integration.NewMoldauBroker(b, "--set", "super.users=User:ANONYMOUS",
				"--set", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer")
			broker.Start(b)
			client, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
			n := sizedNode{b, broker.Addr(), client, kadm.NewClient(client)}
			n.must(err)
			defer client.Close()
			before := anonymousMemoryBytes(b, broker.Process.Pid)
			kind.add(n, kind.count)
			b.ReportMetric(float64(anonymousMemoryBytes(b, broker.Process.Pid)-before)/float64(kind.count), "bytes/object")
		})
	}
}
