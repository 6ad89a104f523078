//go:build apache

package kraft

import (
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/batch"
)

var (
	oracleScripts = flag.Int("kraft.scripts", 1200, "how many scripts to play to Apache Kafka's KafkaRaftClient")
	oracleFirst   = flag.Uint64("kraft.script", 0, "the first of them")
)

// TestApacheAgrees sends the same random scripts of requests, responses and pauses to a StateMachine
// and to Apache Kafka's KafkaRaftClient. After each event, both must have the same role, epoch,
// leader, vote and log end offset, and must have sent the same responses and requests.
//
// A script ends early when it reaches one of the intended differences that the package documentation
// lists.
//
// The test needs the jars that "compat/apache/control tools" downloads. It takes a minute for 500
// scripts:
//
//	go test -tags apache -run TestApacheAgrees
func TestApacheAgrees(t *testing.T) {
	o := startOracle(t)
	steps, failed := map[string]int{}, 0
	for seed := *oracleFirst; seed < *oracleFirst+uint64(*oracleScripts); seed++ {
		p := newScriptRun(o, seed)
		for range 40 {
			if p.failure != "" || p.over {
				break
			}
			p.runRandomEvent()
		}
		if p.failure != "" {
			t.Errorf("script %d: %s\n%s", seed, p.failure, strings.Join(p.story, "\n"))
			if failed++; failed == 5 {
				return
			}
		}
		for kind, n := range p.counts {
			steps[kind] += n
		}
	}
	t.Logf("%d scripts: %v", *oracleScripts, steps)
}

// zeroSource makes a rand.Rand always draw 0, like the random source of the Java oracle.
type zeroSource struct{}

// Uint64 returns a small constant. It cannot return 0, because rand.Rand would reject that value and
// retry forever.
func (zeroSource) Uint64() uint64 { return 1 << 20 }

// scriptRun is one run of a random script against both a StateMachine and Kafka's KafkaRaftClient.
type scriptRun struct {
	o       *oracle
	rand    *rand.Rand // Generates the script.
	zero    *rand.Rand // The StateMachine's random source.
	now     time.Time
	id      int32
	voters  int32
	state   *StateMachine
	role    Role // After the last event.
	log     []entry
	sent    []sentRequest // Requests that both sides have sent, and that have no response yet.
	leaders map[int32]int32
	ticket  RequestID

	story   []string
	counts  map[string]int
	failure string
	over    bool
}

func newScriptRun(o *oracle, seed uint64) *scriptRun {
	r := rand.New(rand.NewPCG(seed, 1))
	p := &scriptRun{o: o, rand: r, zero: rand.New(zeroSource{}), now: epoch0, leaders: map[int32]int32{}, counts: map[string]int{}}
	p.voters = []int32{3, 3, 3, 5, 1, 2}[r.IntN(6)]
	p.id = p.voters - 1 // The last voter, so that both sides first ask node 0 for the leader.
	if r.IntN(8) == 0 {
		p.id = p.voters // An observer.
	}
	epoch := int32(0)
	var epochs []string
	for range r.IntN(5) {
		epoch += r.Int32N(2)
		epoch = max(epoch, 1)
		p.log = append(p.log, entry{epoch: epoch})
		epochs = append(epochs, fmt.Sprint(epoch))
	}
	e := ElectionState{Epoch: epoch + r.Int32N(2), LeaderID: -1, Voted: noReplica}
	if other := r.Int32N(p.voters); e.Epoch > 0 && other != p.id {
		switch r.IntN(4) {
		case 0:
			e.LeaderID = other
			p.leaders[e.Epoch] = other
		case 1:
			if p.id < p.voters {
				e.Voted = testKey(other)
			}
		case 2:
			if p.id < p.voters && e.Epoch == epoch {
				e.LeaderID = p.id
				p.leaders[e.Epoch] = p.id
			}
		}
	}
	list := strings.Join(epochs, ",")
	if list == "" {
		list = "-"
	}
	var eff Effects
	cfg := testConfig(int(p.id), int(p.voters))
	cfg.FirstElectionTimeout = 0 // Kafka has no such timeout.
	p.state, eff = New(p.now, p.zero, cfg, PersistedState{Election: e, Log: logSummaryOf(p.log)})
	p.compareWithOracle("start", eff, nil, "new %d %d %d %d %d %s", p.id, p.voters, e.Epoch, e.LeaderID, e.Voted.ID, list)
	return p
}

func (p *scriptRun) fail(format string, args ...any) {
	if p.failure == "" {
		p.failure = fmt.Sprintf(format, args...)
	}
}

// compareWithOracle sends Kafka's client the event that the StateMachine has just handled. It then advances
// both clocks by the retry backoff, and compares the states, responses and requests of both sides.
func (p *scriptRun) compareWithOracle(kind string, eff Effects, trigger []entry, format string, args ...any) {
	p.counts[kind]++
	line := fmt.Sprintf(format, args...)
	p.story = append(p.story, line[:min(len(line), 30)])
	ours := p.applyEffects(eff, trigger)
	theirs := p.askOracle(format, args...)
	const pause = 20 * time.Millisecond
	if theirs.updated {
		p.simulateVoterUpdate()
	}
	more := p.step(pause, Tick{})
	ours.sent = append(ours.sent, more.sent...)
	maps.Copy(ours.answers, more.answers)
	before := theirs
	theirs = p.askOracle("time %d", pause.Milliseconds())
	if theirs.updated {
		p.simulateVoterUpdate()
	}
	theirs.sent = append(before.sent, theirs.sent...)
	maps.Copy(theirs.answers, before.answers)
	if p.failure != "" {
		return
	}

	s := p.state
	p.story = append(p.story, fmt.Sprintf("    %v in epoch %d, leader %d, vote %d, end %d, high watermark %d", s.role, s.election.Epoch, s.election.LeaderID, s.election.Voted.ID, s.log.End, s.hw))
	last := p.role
	if p.role = s.role; last == Resigned && s.role == Unattached && theirs.role == "prospective" {
		p.over = true // In this package, a resigned leader lets the other voters campaign first.
		return
	}
	vote := s.election.Voted.ID
	if s.role == Leader || s.role == Resigned {
		vote = -1 // Kafka forgets its vote in these roles. Neither side grants votes in them.
	}
	want := fmt.Sprintln(theirs.role, theirs.epoch, theirs.leader, theirs.vote, theirs.end)
	if got := fmt.Sprintln(s.role, s.election.Epoch, s.election.LeaderID, vote, s.log.End); got != want {
		p.fail("role, epoch, leader, vote and end are %s, Apache's %s", got, want)
	}
	if s.role == Leader && s.leader.committed != theirs.hw {
		p.fail("the high watermark is %d, Apache's %d", s.leader.committed, theirs.hw)
	}
	if last == Leader && s.role == Unattached {
		// In this package, a deposed leader answers its waiting fetches at once. Kafka lets them time
		// out.
		for ticket, a := range ours.answers {
			if _, both := theirs.answers[ticket]; !both && a.Response.header().Err == kerr.NotLeaderForPartition {
				delete(ours.answers, ticket)
				p.over = true
				p.counts["ended at a waiting fetch"]++
			}
		}
	}
	if diff := cmp.Diff(theirs.answers, ours.answers); diff != "" {
		p.fail("the answer differs (- Apache's):\n%s", diff)
	}
	p.matchSentRequests(ours.sent, theirs.sent)
}

// matchSentRequests checks that both sides have sent the same requests, and adds those requests to p.sent.
func (p *scriptRun) matchSentRequests(ours, theirs []sentRequest) {
	for _, o := range ours {
		i := slices.IndexFunc(theirs, func(t sentRequest) bool {
			f, fetch := t.request.(*FetchRequest)
			if own, ok := o.request.(*FetchRequest); ok && fetch && f.HighWatermark < 0 {
				f.HighWatermark = own.HighWatermark // Kafka forgets the high watermark after it was the leader.
			}
			return (t.to == o.to || fetch) && cmp.Equal(t.request, o.request)
		})
		if i < 0 {
			p.fail("request to node %d that Apache does not send: %T %+v; Apache's: %v", o.to, o.request, o.request, describeSent(theirs))
			return
		}
		o.apache, o.elsewhere = theirs[i].apache, theirs[i].to != o.to
		p.sent = append(p.sent, o)
		theirs = slices.Delete(theirs, i, i+1)
	}
	if p.state.role == Prospective {
		// Kafka retries without a backoff, so it may have sent one more fetch before it gave up.
		theirs = slices.DeleteFunc(theirs, func(t sentRequest) bool { _, fetch := t.request.(*FetchRequest); return fetch })
	}
	if len(theirs) > 0 {
		p.fail("only Apache sends: %v", describeSent(theirs))
	}
}

func describeSent(sent []sentRequest) string {
	var b strings.Builder
	for _, s := range sent {
		fmt.Fprintf(&b, "to %d %T%+v; ", s.to, s.request, s.request)
	}
	return b.String()
}

func (p *scriptRun) askOracle(format string, args ...any) oracleReply {
	r, err := p.o.ask(format, args...)
	if err != nil {
		p.fail("%v", err)
	}
	if r.err != "" {
		p.fail("Apache's client fails: %s", r.err)
	}
	return r
}

// simulateVoterUpdate gives the StateMachine the effect that an UpdateRaftVoter response has on Kafka's client.
// This package does not send that request yet.
func (p *scriptRun) simulateVoterUpdate() {
	p.state.follower.fetched = true
	p.state.timers[fetchTimer] = p.now.Add(p.state.cfg.FetchTimeout)
}

// step advances the clock, passes an event to the StateMachine, and applies the effects.
func (p *scriptRun) step(after time.Duration, ev Event) oracleReply {
	p.now = p.now.Add(after)
	return p.applyEffects(p.state.Step(p.now, p.zero, ev), nil)
}

// applyEffects applies the effects of a step, and returns the requests and responses that were sent.
// Every sync completes at once, as in Kafka's client.
func (p *scriptRun) applyEffects(eff Effects, trigger []entry) oracleReply {
	r := oracleReply{answers: map[RequestID]oracleAnswer{}}
	for {
		if eff.Fatal != nil {
			p.fail("%v", eff.Fatal)
		}
		if eff.Truncate != nil {
			p.log = p.log[:*eff.Truncate]
		}
		if eff.AppendControl != nil {
			p.log = append(p.log, entry{epoch: p.state.Epoch()})
			p.leaders[p.state.Epoch()] = p.id
		}
		if eff.AppendFetched {
			p.log = append(p.log, trigger...)
		}
		for _, s := range eff.Send {
			r.sent = append(r.sent, sentRequest{id: s.ID, to: s.To.ID, request: s.Request, at: p.now})
		}
		for _, a := range eff.Answer {
			first := int64(-1)
			if a.Read != (OffsetRange{}) {
				first = a.Read.From
			}
			r.answers[a.Ticket] = oracleAnswer{a.Response, first}
		}
		if p.state.syncing < 0 {
			return r
		}
		eff = p.state.Step(p.now, p.zero, LogSynced{})
	}
}

// runRandomEvent generates a random event and passes it to both sides.
func (p *scriptRun) runRandomEvent() {
	switch n := p.rand.IntN(10); {
	case n < 4 && len(p.sent) > 0:
		i := p.rand.IntN(len(p.sent))
		s := p.sent[i]
		p.sent = slices.Delete(p.sent, i, i+1)
		p.sendRandomResponse(s)
	case n < 7:
		p.sendRandomRequest()
	case n == 7 && p.state.role == Leader:
		end := p.state.LogEndOffset()
		p.log = append(p.log, entry{epoch: p.state.Epoch()})
		p.compareWithOracle("append", p.state.Step(p.now, p.zero, BatchesAppended{batchSummariesOf(end, p.log[end:])}), nil, "append")
	default:
		d := []time.Duration{10, 100, 300, 700, 1000, 1500}[p.rand.IntN(6)] * time.Millisecond
		for i := 0; i < len(p.sent); {
			s := p.sent[i]
			if p.now.Add(d + 100*time.Millisecond).Before(s.at.Add(2 * time.Second)) {
				i++
				continue
			}
			p.sent = slices.Delete(p.sent, i, i+1)
			p.compareWithOracle("failure", p.state.Step(p.now, p.zero, OutboundRequestCompleted{ID: s.id, Response: nil}), nil, "response %d fail", s.apache)
		}
		p.now = p.now.Add(d)
		p.compareWithOracle("time", p.state.Step(p.now, p.zero, Tick{}), nil, "time %d", d.Milliseconds())
	}
}

// leaderOf returns the leader of an epoch. If the epoch has none yet, it picks another node at
// random. It returns -1 if no other node can be the leader.
func (p *scriptRun) leaderOf(epoch int32) int32 {
	if l, ok := p.leaders[epoch]; ok {
		return l
	}
	if epoch <= 0 || p.voters == 1 || p.id == 0 {
		return -1
	}
	p.leaders[epoch] = p.rand.Int32N(min(p.id, p.voters))
	return p.leaders[epoch]
}

// nearEpoch returns a random epoch that is close to the node's current epoch.
func (p *scriptRun) nearEpoch() int32 {
	return max(p.state.Epoch()+[]int32{0, 0, 0, 0, 1, 1, -1, 2}[p.rand.IntN(8)], 1)
}

// sendRandomRequest passes a random request from another node to both sides.
func (p *scriptRun) sendRandomRequest() {
	if p.voters == 1 && p.id == 0 {
		return
	}
	other := p.rand.Int32N(min(p.id, p.voters))
	epoch := p.nearEpoch()
	var r Request
	var kind string
	switch p.rand.IntN(6) {
	case 0, 1:
		kind = "vote"
		v := &VoteRequest{Candidate: testKey(other), Voter: testKey(p.id), Epoch: epoch, PreVote: p.rand.IntN(2) == 0}
		v.LastEpoch = max(0, min(p.state.log.lastEpoch()+p.rand.Int32N(3)-1, epoch-1))
		if v.PreVote {
			v.LastEpoch = min(v.LastEpoch+p.rand.Int32N(2), epoch)
		}
		v.End = max(0, p.state.LogEndOffset()+p.rand.Int64N(3)-1)
		r = v
	case 2, 3:
		leader := p.leaderOf(epoch)
		if leader < 0 || leader == p.id {
			return
		}
		if p.rand.IntN(3) > 0 {
			kind = "begin"
			r = &BeginQuorumEpochRequest{Leader: leader, Epoch: epoch, Voter: testKey(p.id), LeaderEndpoint: Endpoint{fmt.Sprintf("node%d", leader), 9093}}
			break
		}
		kind = "end"
		e := &EndQuorumEpochRequest{Leader: leader, Epoch: epoch, LeaderEndpoint: Endpoint{fmt.Sprintf("node%d", leader), 9093}}
		for _, id := range p.rand.Perm(int(p.voters)) {
			if int32(id) != leader {
				e.Successors = append(e.Successors, testKey(int32(id)))
			}
		}
		r = e
	default:
		kind = "fetch"
		f := &FetchRequest{Replica: testKey(other), Epoch: epoch, HighWatermark: math.MaxInt64}
		f.MaxWait = []time.Duration{0, 0, 300 * time.Millisecond}[p.rand.IntN(3)]
		f.Offset = max(0, p.state.LogEndOffset()-p.rand.Int64N(3))
		if f.Offset > 0 && f.Offset <= int64(len(p.log)) {
			f.LastEpoch = min(p.log[f.Offset-1].epoch+p.rand.Int32N(8)/7, epoch)
		}
		r = f
	}
	req := testWire.EncodeRequest(r)
	req.SetVersion(req.MaxVersion())
	p.ticket++
	p.compareWithOracle(kind, p.state.Step(p.now, p.zero, RequestReceived{p.ticket, r}), nil, "request %d %d %d %x", p.ticket, req.Key(), req.MaxVersion(), req.AppendTo(nil))
	if p.story != nil {
		p.story[max(0, len(p.story)-2)] += fmt.Sprintf(" %T%+v", r, r)
	}
}

// sendRandomResponse passes a random response to both sides, for a request that both have sent.
func (p *scriptRun) sendRandomResponse(s sentRequest) {
	if p.rand.IntN(10) == 0 {
		p.compareWithOracle("failure", p.state.Step(p.now, p.zero, OutboundRequestCompleted{ID: s.id, Response: nil}), nil, "response %d fail", s.apache)
		return
	}
	h := ResponseHeader{LeaderID: -1, Epoch: epochOf(s.request)}
	know := func(epoch int32) {
		h.Epoch = epoch
		if l := p.leaderOf(epoch); l >= 0 && l != p.id && p.rand.IntN(3) > 0 {
			h.LeaderID, h.LeaderEndpoint = l, Endpoint{fmt.Sprintf("node%d", l), 9093}
		}
	}
	newer := p.rand.IntN(8) == 0
	if newer {
		h.Err = kerr.FencedLeaderEpoch
		know(h.Epoch + 1 + p.rand.Int32N(2))
	}
	var resp Response
	var entries []entry
	switch r := s.request.(type) {
	case *VoteRequest:
		resp = &VoteResponse{h, !newer && p.rand.IntN(3) > 0 && (r.PreVote || p.leaders[r.Epoch] == 0)}
	case *BeginQuorumEpochRequest:
		if !newer {
			h.LeaderID, h.LeaderEndpoint = p.id, Endpoint{fmt.Sprintf("node%d", p.id), 9093}
		}
		resp = &BeginQuorumEpochResponse{h}
	case *EndQuorumEpochRequest:
		if !newer {
			h.LeaderID, h.LeaderEndpoint = p.id, Endpoint{fmt.Sprintf("node%d", p.id), 9093}
		}
		resp = &EndQuorumEpochResponse{h}
	case *FetchRequest:
		f := &FetchResponse{ResponseHeader: h, HighWatermark: -1}
		resp = f
		switch leader := p.leaderOf(r.Epoch); {
		case newer:
		case leader != s.to || leader == p.id || s.elsewhere:
			f.Err = kerr.NotLeaderForPartition
			know(r.Epoch)
			f.ResponseHeader = ResponseHeader{Err: f.Err, LeaderID: h.LeaderID, Epoch: h.Epoch, LeaderEndpoint: h.LeaderEndpoint}
		default:
			f.LeaderID, f.LeaderEndpoint = leader, Endpoint{fmt.Sprintf("node%d", leader), 9093}
			if floor := max(p.state.hw, 0); r.Offset > floor && p.rand.IntN(4) == 0 {
				end := min(floor+p.rand.Int64N(r.Offset-floor), int64(len(p.log)))
				d := &EpochEndOffset{End: end}
				if end > 0 {
					d.Epoch = p.log[end-1].epoch
				}
				f.Diverging = d
				break
			}
			for range p.rand.IntN(3) {
				entries = append(entries, entry{epoch: max(r.LastEpoch, r.Epoch-p.rand.Int32N(2), 1)})
				slices.SortFunc(entries, func(a, b entry) int { return int(a.epoch - b.epoch) })
			}
			f.HighWatermark = max(p.state.hw, p.rand.Int64N(r.Offset+int64(len(entries))+1))
			f.Batches = batchSummariesOf(r.Offset, entries)
		}
	}
	req := testWire.EncodeRequest(s.request)
	req.SetVersion(req.MaxVersion())
	out := testWire.EncodeResponse(req, resp)
	if f, ok := out.(*kmsg.FetchResponse); ok {
		for i, e := range entries {
			b := batch.NewBuilder(batch.HeaderFields{BaseOffset: s.request.(*FetchRequest).Offset + int64(i), LeaderEpoch: e.epoch, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
			b.Append(1, nil, []byte{1})
			f.Topics[0].Partitions[0].RecordBatches = append(f.Topics[0].Partitions[0].RecordBatches, b.Build()...)
		}
	}
	p.compareWithOracle("response", p.state.Step(p.now, p.zero, OutboundRequestCompleted{ID: s.id, Response: resp}), entries, "response %d %x", s.apache, out.AppendTo(nil))
	p.story[max(0, len(p.story)-2)] += fmt.Sprintf(" from node %d: %T%+v", s.to, resp, resp)
}
