package zookeeper

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

func rosterOf(cluster string, ids ...int32) roster {
	r := roster{cluster, map[int32]member{}}
	for _, id := range ids {
		r.Brokers[id] = member{Token: fmt.Sprint("disk", id)}
	}
	return r
}

func TestDecide(t *testing.T) {
	type list = []presence
	empty := func(id int32) presence { return presence{Token: fmt.Sprint("new", id), ID: id} }
	full := func(id int32) presence {
		return presence{Token: fmt.Sprint("disk", id), ID: id, Cluster: "X", answers: true}
	}
	killed := full(2)
	killed.answers = false
	const late = time.Hour
	three := rosterOf("X", 1, 2, 3)
	for name, tc := range map[string]struct {
		situation
		want string
	}{
		"the first broker waits for others":    {situation{self: empty(1), waited: settleTime - 1}, "wait: other brokers"},
		"then it founds":                       {situation{self: empty(1), others: list{empty(2)}, waited: settleTime}, "1 founds NEW [1]"},
		"the second waits for the founder":     {situation{self: empty(2), others: list{empty(1)}, stored: rosterOf("X", 1), waited: late}, "wait: this broker has no data"},
		"then it joins":                        {situation{self: empty(2), others: list{full(1)}, stored: rosterOf("X", 1)}, "2 is in X [1 2]"},
		"the founder was killed at once":       {situation{self: presence{Token: "disk1001", ID: noID}, stored: rosterOf("X", 1001), waited: late}, "1001 founds NEW [1001]"},
		"a restart":                            {situation{self: full(2), stored: three}, "2 is in X [1 2 3]"},
		"ZooKeeper is empty again":             {situation{self: full(2), remembered: three}, "2 is in X [1 2 3]"},
		"another has restored an older list":   {situation{self: full(2), remembered: three, stored: rosterOf("X", 1)}, "2 is in X [1 2 3]"},
		"ZooKeeper names another cluster":      {situation{self: full(2), remembered: three, stored: rosterOf("Y", 1)}, "two clusters"},
		"a running broker restores the roster": {situation{self: full(2), running: true, others: list{full(1)}, remembered: three, stored: rosterOf("Y", 1, 7)}, "2 is in X [1 2 3]"},
		"but not that of a running cluster":    {situation{self: full(2), running: true, others: list{{Token: "y", Cluster: "Y"}}, stored: rosterOf("Y", 1)}, "two clusters"},
		"nor that of a founder":                {situation{self: full(2), running: true, others: list{{Token: "disk7"}}, stored: rosterOf("Y", 7)}, "two clusters"},

		"a new disk joins":                   {situation{self: empty(1), others: list{full(2)}, stored: three}, "1 is in X [1 2 3]"},
		"it waits for stopped brokers":       {situation{self: empty(1), others: list{empty(2)}, stored: three, waited: late}, "start one of [1 2 3]"},
		"a killed broker is no answer":       {situation{self: empty(1), others: list{killed, empty(2), empty(3)}, stored: three, waited: late}, "start one of"},
		"a wiped directory remembers":        {situation{self: empty(1), remembered: three, waited: late}, "start one of [1 2 3]"},
		"all have lost their data":           {situation{self: empty(1), others: list{empty(2), empty(3)}, stored: three, waited: late}, "1 founds NEW [1]"},
		"strangers do not replace a cluster": {situation{self: empty(noID), stored: rosterOf("X", 1001), waited: late}, "start one of [1001]"},

		"the first generated id":       {situation{self: empty(noID), waited: late}, "1001 founds NEW [1001]"},
		"a stopped broker keeps an id": {situation{self: empty(noID), others: list{full(1001)}, stored: rosterOf("X", 1001, 1002)}, "1003 is in X [1001 1002 1003]"},
		"an id may be free soon":       {situation{self: empty(2), others: list{full(2)}, stored: three}, "wait: another broker has broker.id 2"},
		"an id is taken":               {situation{self: empty(2), others: list{full(2)}, stored: three, waited: late}, "give each broker its own id"},
	} {
		tc.newCluster = "NEW"
		d, err := decide(tc.situation)
		got := fmt.Sprint(d.id, map[bool]string{true: " founds ", false: " is in "}[d.found], d.roster.Cluster, " ", d.roster.ids())
		switch {
		case err != nil:
			got = err.Error()
		case d.wait != "":
			got = "wait: " + d.wait
		case d.roster.Brokers[d.id].Token != tc.self.Token:
			got = "the roster has another token"
		}
		if !strings.Contains(got, tc.want) {
			t.Errorf("%s: %s, want %s", name, got, tc.want)
		}
	}
}

func TestParseConnect(t *testing.T) {
	for text, want := range map[string]string{"a": "[a:2181]/", "a:1, b/kafka/x/": "[a:1 b:2181]/kafka/x", "[::1]:2": "[[::1]:2]/"} {
		if servers, chroot := parseConnect(text); fmt.Sprint(servers)+chroot != want {
			t.Errorf("%s: %v and %s, want %s", text, servers, chroot, want)
		}
	}
}

func TestStandInServesOneHost(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	var standIn StandIn
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			standIn.Serve(c)
		}
	}()
	for _, want := range []string{runAlone, runAlone, taken} {
		if want == taken {
			standIn.first.Store(new("another host"))
		}
		if got := askStandIn(t.Context(), l.Addr().String(), standInQuestion); got != want {
			t.Errorf("the answer is %q, want %q", got, want)
		}
	}
}
