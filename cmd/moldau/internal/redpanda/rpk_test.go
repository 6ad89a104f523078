package redpanda

import (
	"fmt"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/moldau-broker/moldau/broker/brokertest"
)

func TestRPK(t *testing.T) {
	addr := brokertest.Start(t).Addr()
	whole, short := httptest.NewServer((&Node{kafkaAddress: addr}).adminAPI()), httptest.NewServer((&Node{kafkaAddress: addr, seeds: 2}).adminAPI())
	defer whole.Close()
	defer short.Close()
	for _, step := range []struct{ line, stdin, want string }{
		{line: "cluster health -e -X admin.hosts=" + whole.URL, want: `(?s)Healthy: +true\n.*<nil>$`},
		{line: "cluster health --api-urls " + short.URL, want: `(?s)Healthy: +false\n.*not healthy$`},
		{line: "topic create a b -p 2 -r 1 -c cleanup.policy=compact,delete", want: `^TOPIC +STATUS\na +OK\nb +OK\n<nil>$`},
		{line: "topic create a", want: `(?s)a +TOPIC_ALREADY_EXISTS.*topic a: `},
		{line: "topic create a --if-not-exists", want: `<nil>$`},
		{line: "topic delete b", want: `b +OK\n<nil>$`},
		{line: "topic list --brokers " + addr, want: `^NAME +PARTITIONS +REPLICAS\na +2 +1\n<nil>$`},
		{line: "-X brokers=" + addr + " cluster info", want: `(?s)BROKERS\n.*\n1\* +127.0.0.1 .*TOPICS`},
		{line: "topic produce a -p 1 -k key -H h:1", stdin: "one\ntwo\n", want: `partition 1 at offset 1 `},
		{line: `topic produce a -p 1 -f %k:%v\n`, stdin: "k:three\n", want: `partition 1 at offset 2 `},
		{line: "topic consume a -n 1 --pretty-print=false", want: `^{"topic":"a","key":"key","value":"one","headers":\[{"key":"h","value":"1"}\],.*}\n<nil>$`},
		{line: `topic consume a -n 2 -o -2 -f %k=%v\n`, want: `^key=two\nk=three\n<nil>$`},
		{line: "topic describe a", want: `(?s)^SUMMARY.*PARTITIONS +2\n.*cleanup.policy +compact,delete +DYNAMIC_TOPIC_CONFIG`},
		{line: "topic describe a -p", want: `^PARTITION .*\n0 .* 0\n1 .* 3\n<nil>$`},
		{line: "topic describe missing", want: `UNKNOWN_TOPIC`},
		{line: "cluster config set enable_sasl true", want: `no command "rpk cluster config"`},
		{line: "topic list -X user=alice", want: `-X user is not supported`},
	} {
		var out strings.Builder
		cmd := Command(Host{OwnBroker: func() string { return addr }})
		cmd.SetArgs(strings.Fields(step.line))
		cmd.SetIn(strings.NewReader(step.stdin))
		cmd.SetOut(&out)
		err := cmd.ExecuteContext(t.Context())
		if got := fmt.Sprint(out.String(), err); !regexp.MustCompile(step.want).MatchString(got) {
			t.Errorf("rpk %s printed\n%s\nwant %s", step.line, got, step.want)
		}
	}
}
