//go:build control

package group

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator"
	"github.com/moldau-broker/moldau/internal/testkit"
	"github.com/moldau-broker/moldau/internal/testkit/formattest"
)

// TestScriptsAgainstControl runs the test scripts against a real Apache Kafka broker, and checks that
// its replies equal those in the scripts. MOLDAU_CONTROL must hold the address of a broker with the
// limits that newScriptRunner sets (group.max.size=4, offset.metadata.max.bytes=10). The test needs the
// build tag "control", and is slow because the scripts wait in real time.
func TestScriptsAgainstControl(t *testing.T) {
	addr := os.Getenv("MOLDAU_CONTROL")
	if addr == "" {
		t.Skip("SKIP control: MOLDAU_CONTROL names no broker")
	}
	c := &referenceBroker{addr: addr}
	c.prepareCluster(t)
	paths, _ := filepath.Glob("testdata/*.script")
	for _, path := range paths {
		if strings.HasPrefix(filepath.Base(path), "consumer-") {
			continue // These scripts define their own cluster metadata.
		}
		t.Run(strings.TrimSuffix(filepath.Base(path), ".script"), func(t *testing.T) {
			t.Parallel()
			c.runScript(t, path)
		})
	}
}

type referenceBroker struct{ addr string }

// sleepRealTime waits for d in real time. The scripts wait for the clock of the broker, and testing/synctest
// cannot control the clock of another process.
func sleepRealTime(d time.Duration) { <-time.After(d) }

// roundTrip sends one request on a new connection and returns the response.
func (c *referenceBroker) roundTrip(client string, req kmsg.Request) (kmsg.Response, error) {
	conn, err := net.Dial("tcp", c.addr)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	resp, _, err := testkit.RoundTrip(conn, req, kmsg.FormatterClientID(client))
	return resp, err
}

// prepareCluster creates the topics that the scripts use, and waits until the group coordinator is
// available.
func (c *referenceBroker) prepareCluster(t *testing.T) {
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Version = 5
	for _, topic := range []string{"t", "u"} {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 10, ReplicationFactor: 1})
	}
	if _, err := c.roundTrip("prepare", create); err != nil {
		t.Fatal(err)
	}
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.CoordinatorKey = "g"
	for range 100 {
		resp, err := c.roundTrip("prepare", find)
		if err != nil {
			t.Fatal(err)
		}
		if resp.(*kmsg.FindCoordinatorResponse).ErrorCode == 0 {
			sleepRealTime(time.Second)
			return
		}
		sleepRealTime(200 * time.Millisecond)
	}
	t.Fatal("no coordinator")
}

// replyCollector collects the broker's responses. The key of both maps is the number of the request in the
// script.
type replyCollector struct {
	sync.Mutex
	fresh map[int]any    // Responses that are not formatted yet.
	shown map[int]string // Responses as scripts print them.
}

// formatNewReplies formats the newly received responses as scripts print them, with short member ids. It handles
// them in the order of their requests.
func (r *replyCollector) formatNewReplies(ids *memberIDAliases) {
	r.Lock()
	defer r.Unlock()
	tickets := slices.Sorted(maps.Keys(r.fresh))
	for _, ticket := range tickets {
		if j, ok := r.fresh[ticket].(*kmsg.JoinGroupResponse); ok {
			ids.shorten(j.MemberID)
		}
	}
	for _, ticket := range tickets {
		r.shown[ticket] = ids.shorten(showReply(coordinator.Reply{Body: r.fresh[ticket]}))
	}
	clear(r.fresh)
}

// runScript runs one script against the broker and compares the reply to each request with the script. It
// stops at "# control stops here", at a wait of more than 90 seconds, or at a command that only the
// simulator supports. It ignores when a reply arrives, and skips the replies that the script marks
// with "# control differs in N".
func (c *referenceBroker) runScript(t *testing.T, path string) {
	raw := formattest.ReadFile(t, path)
	ids := &memberIDAliases{numbers: make(map[string]string)}
	p := &commandParser{ids: ids}
	prefix := fmt.Sprintf("%s-%d-", strings.TrimSuffix(filepath.Base(path), ".script"), time.Now().UnixNano()%1e6)
	got := &replyCollector{fresh: make(map[int]any), shown: make(map[int]string)}
	want, asked := make(map[int]string), make(map[int]string)
	differs := make(map[int]bool)
	ticket := 0
	for line := range strings.Lines(string(raw)) {
		line = strings.TrimRight(line, "\n")
		if strings.HasPrefix(line, "# control stops here") {
			break
		}
		if n, ok := strings.CutPrefix(line, "# control differs in "); ok {
			n, _, _ = strings.Cut(n, ":")
			number, _ := strconv.Atoi(n)
			differs[number] = true
		}
		if n, text, ok := strings.Cut(strings.TrimPrefix(line, "  reply to "), ": "); ok && strings.HasPrefix(line, "  reply") {
			number, _ := strconv.Atoi(n)
			want[number] = text
		}
		if line == "" || strings.ContainsAny(line[:1], " #") {
			continue
		}
		word, rest, _ := strings.Cut(line, " ")
		d, _ := time.ParseDuration(rest)
		if slices.Contains([]string{"hold", "commit", "release", "refuse", "failover", "topics-deleted"}, word) || d > 90*time.Second {
			t.Logf("stops at %q", line)
			break
		}
		switch word {
		case "state", "soft":
			continue
		case "tick":
			sleepRealTime(d)
		default:
			ticket++
			asked[ticket] = line
			c.sendCommandAsync(t, p, line, prefix, ticket, got)
		}
		sleepRealTime(150 * time.Millisecond)
		got.formatNewReplies(ids)
	}
	sleepRealTime(time.Second)
	got.formatNewReplies(ids)
	for n := 1; n <= ticket; n++ {
		if w, g := normalizeReply(want[n]), normalizeReply(got.shown[n]); w != g && !differs[n] {
			t.Errorf("%d %q:\n  ours   %s\n  theirs %s", n, asked[n], want[n], got.shown[n])
		}
	}
}

func (c *referenceBroker) sendCommandAsync(t *testing.T, p *commandParser, line, prefix string, ticket int, got *replyCollector) {
	in, err := p.parse(line)
	if err != nil {
		t.Fatal(err)
	}
	rq := in.(ClientRequest)
	addGroupPrefix(rq.Body, prefix)
	go func() {
		resp, err := c.roundTrip(rq.ClientID, rq.Body)
		if err != nil {
			return // A missing response is compared as an empty reply.
		}
		stripGroupPrefix(resp, prefix)
		got.Lock()
		defer got.Unlock()
		got.fresh[ticket] = resp
	}()
}

// normalizeReply normalizes a formatted reply for comparison. It replaces the client's real address with the
// address in the scripts, and sorts the words.
func normalizeReply(s string) string {
	words := strings.Fields(strings.ReplaceAll(s, "/127.0.0.1", "/10.0.0.1"))
	slices.Sort(words)
	return strings.Join(words, " ")
}

// addGroupPrefix adds prefix to the group ids in a request, so that scripts that run in parallel use
// different groups.
func addGroupPrefix(req kmsg.Request, prefix string) {
	name := func(s *string) {
		if *s != "" {
			*s = prefix + *s
		}
	}
	switch r := req.(type) {
	case *kmsg.JoinGroupRequest:
		name(&r.Group)
	case *kmsg.SyncGroupRequest:
		name(&r.Group)
	case *kmsg.HeartbeatRequest:
		name(&r.Group)
	case *kmsg.LeaveGroupRequest:
		name(&r.Group)
	case *kmsg.OffsetCommitRequest:
		name(&r.Group)
	case *kmsg.OffsetDeleteRequest:
		name(&r.Group)
	case *kmsg.OffsetFetchRequest:
		name(&r.Group)
		for i := range r.Groups {
			name(&r.Groups[i].Group)
		}
	case *kmsg.DescribeGroupsRequest:
		r.Groups = slices.Clone(r.Groups)
		for i := range r.Groups {
			name(&r.Groups[i])
		}
	case *kmsg.DeleteGroupsRequest:
		r.Groups = slices.Clone(r.Groups)
		for i := range r.Groups {
			name(&r.Groups[i])
		}
	}
}

// stripGroupPrefix removes prefix from the group ids in a response. It also removes the groups of other scripts
// from a ListGroups response.
func stripGroupPrefix(resp kmsg.Response, prefix string) {
	switch r := resp.(type) {
	case *kmsg.ListGroupsResponse:
		r.Groups = slices.DeleteFunc(r.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return !strings.HasPrefix(g.Group, prefix) })
		slices.SortFunc(r.Groups, func(a, b kmsg.ListGroupsResponseGroup) int { return strings.Compare(a.Group, b.Group) })
		for i := range r.Groups {
			r.Groups[i].Group = strings.TrimPrefix(r.Groups[i].Group, prefix)
		}
	case *kmsg.DescribeGroupsResponse:
		for i := range r.Groups {
			r.Groups[i].Group = strings.TrimPrefix(r.Groups[i].Group, prefix)
		}
	case *kmsg.DeleteGroupsResponse:
		for i := range r.Groups {
			r.Groups[i].Group = strings.TrimPrefix(r.Groups[i].Group, prefix)
		}
	}
}
