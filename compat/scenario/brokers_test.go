package scenario

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestNodeAt(t *testing.T) {
	brokers := []kmsg.MetadataResponseBroker{{NodeID: 1, Host: "a", Port: 1}, {NodeID: 2, Host: "b", Port: 1}, {NodeID: 3, Host: "b", Port: 2}}
	for name, c := range map[string]struct {
		addr    string
		brokers int
		want    int32 // 0 stands for an error.
	}{
		"a single broker has any address":   {"proxy:9", 1, 1},
		"the advertised address matches":    {"b:1", 3, 2},
		"a port of one broker is enough":    {"localhost:2", 3, 3},
		"a port of two brokers is an error": {"localhost:1", 3, 0},
		"an unknown address is an error":    {"proxy:9", 3, 0},
	} {
		if got, err := nodeIDForAddress(c.addr, brokers[:c.brokers]); got != c.want || (err != nil) != (c.want == 0) {
			t.Errorf("%s: got node %d and error %v", name, got, err)
		}
	}
}
