package state

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var update = flag.Bool("update", false, "rewrite the scripts under testdata with what they print now")

// TestScripts runs the scripts in testdata and checks their output. In a script, each command begins
// a line, and its expected output is indented below it. Each script runs twice and must print the
// same output both times. The commands are:
//
//	cluster N [min M] [flushed]  create N brokers A, B, ...; the partition has no leader yet
//	elect A [ABC]                make A the leader, with that ISR, and send the metadata
//	publish                      send the controller's metadata to the brokers again
//	cut A / mend A               disconnect A from the controller / reconnect it
//	produce A x y [acks=1]       append the records x and y on A
//	fetch B                      B sends one fetch request and handles the response
//	ask B / serve / take         one fetch in three steps: send, serve, handle the response
//	batch N                      a fetch returns at most N records
//	commit A / lose A            the controller answers A's ISR proposal / A gets no answer
//	wait 31s                     time passes, and every leader checks its ISR
//	crash A [N] / start A        A stops and loses up to N unflushed records / A restarts
//	checkpoint A                 A checkpoints its high watermark
//	delete A N                   A deletes the records below N and waits for its followers
//	fence B / unfence B          the controller fences / unfences B
//	state                        print the logs, high watermarks and roles
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no scripts:", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			got := runScript(string(want))
			if again := runScript(string(want)); got != again {
				t.Errorf("played again, it prints otherwise:\n%s", cmp.Diff(got, again))
			}
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			} else if got != string(want) {
				t.Errorf("-want +got:\n%s", cmp.Diff(string(want), got))
			}
		})
	}
}

type scriptRunner struct {
	c    *cluster
	out  bytes.Buffer
	asks []fetchRequestMsg
	got  []fetchResponseMsg
}

func runScript(script string) string {
	p := &scriptRunner{}
	for line := range strings.Lines(script) {
		line = strings.TrimRight(line, "\n")
		if strings.HasPrefix(line, "  ") {
			continue
		}
		p.out.WriteString(line + "\n")
		if line == "" || line[0] == '#' {
			continue
		}
		p.runCommand(strings.Fields(line))
	}
	return p.out.String()
}

func (p *scriptRunner) print(format string, args ...any) {
	fmt.Fprintf(&p.out, "  "+format+"\n", args...)
}

func (p *scriptRunner) runCommand(words []string) {
	cmd, args := words[0], words[1:]
	if cmd == "cluster" {
		p.createCluster(args)
		return
	}
	c := p.c
	one := func() *testBroker { return c.members[args[0][0]-'A'] }
	num := func(i int) int {
		if i >= len(args) {
			return 0
		}
		n, err := strconv.Atoi(args[i])
		if err != nil {
			panic(err)
		}
		return n
	}
	switch cmd {
	case "elect":
		isr := c.part.ISR
		if len(args) > 1 {
			isr = parseBrokerIDs(args[1])
		}
		c.setLeaderAndISR(one().id, isr)
		c.publishMetadata()
	case "publish":
		c.publishMetadata()
	case "cut":
		one().cut = true
	case "mend":
		one().cut = false
		c.publishMetadata()
	case "produce":
		p.produce(one(), args[1:])
	case "fetch":
		c.fetchOnce(one())
	case "ask":
		if q, ok := c.nextFetchRequest(one()); ok {
			p.asks = append(p.asks, q)
			p.print("%s: ask %s for %d in epoch %d, last epoch %d", one().name(), c.brokerByID(q.Leader).name(), q.Offset, q.CurrentEpoch, q.LastEpoch)
		}
	case "serve":
		p.got = append(p.got, c.serveFetch(p.asks[0]))
		p.asks = p.asks[1:]
	case "take":
		c.deliverFetchResponse(p.got[0])
		p.got = p.got[1:]
	case "batch":
		c.batch = num(0)
	case "commit":
		c.answerISRProposal(one())
	case "lose":
		id := one().proposal.ID
		one().proposal = nil
		c.applyEvent(one(), AlterPartitionResponseReceived{Proposal: id, Verdict: Unanswered})
	case "wait":
		p.advanceTime(args[0])
	case "crash":
		c.crashBroker(one(), num(1))
	case "start":
		c.startBroker(one())
		c.publishMetadata()
	case "checkpoint":
		one().savedHW = one().log.hw
	case "delete":
		p.deleteRecords(one(), int64(num(1)))
	case "fence", "unfence":
		c.setRegistration(one().id, BrokerRegistration{Epoch: one().brokerEpoch, Fenced: cmd == "fence"})
		c.publishMetadata()
	case "state":
		p.printState()
	default:
		panic("unknown command " + cmd)
	}
}

func (p *scriptRunner) createCluster(args []string) {
	n, _ := strconv.Atoi(args[0])
	cfg := Config{MinISR: 1, LagTime: 30 * time.Second, Backoff: time.Second, FlushedOnly: slices.Contains(args, "flushed")}
	if i := slices.Index(args, "min"); i > 0 {
		n, _ := strconv.ParseInt(args[i+1], 10, 32)
		cfg.MinISR = int32(n)
	}
	p.c, p.asks, p.got = newCluster(n, cfg), nil, nil
	p.c.trace = p.print
}

func (p *scriptRunner) produce(m *testBroker, values []string) {
	all := !slices.Contains(values, "acks=1")
	for _, v := range values {
		if v == "acks=1" {
			continue
		}
		if err := p.c.produce(m, v, all); err != nil {
			p.print("%s: %s refused: %v", m.name(), v, err)
		}
	}
}

func (p *scriptRunner) advanceTime(d string) {
	took, err := time.ParseDuration(d)
	if err != nil {
		panic(err)
	}
	p.c.now = p.c.now.Add(took)
	for _, m := range p.c.members {
		if m.state != nil {
			p.c.applyEvent(m, ISRCheckTick{})
		}
	}
}

func (p *scriptRunner) deleteRecords(m *testBroker, to int64) {
	m.log.advanceStart(to)
	p.c.applyEvent(m, LogStartAdvanced{Start: to})
	p.c.tickets++
	m.tickets[p.c.tickets] = ""
	p.c.applyEvent(m, LowWatermarkWaitRequested{Ticket: p.c.tickets, Offset: to})
}

func (p *scriptRunner) printState() {
	c := p.c
	leader := "nobody"
	if c.part.Leader > 0 {
		leader = c.brokerByID(c.part.Leader).name()
	}
	p.print("controller: leader %s epoch %d isr %s", leader, c.part.LeaderEpoch, formatBrokerIDs(c.part.ISR))
	for _, m := range c.members {
		switch {
		case m.state == nil:
			p.print("%s down %v", m.name(), &m.log)
		case m.state.Role() == Leader:
			p.print("%s leader epoch %d hw %d %v isr %s", m.name(), m.view.LeaderEpoch, m.log.hw, &m.log, formatBrokerIDs(m.state.isr))
		default:
			p.print("%s %s hw %d %v", m.name(), m.state.Role(), m.log.hw, &m.log)
		}
	}
}

func parseBrokerIDs(names string) []int32 {
	var ids []int32
	for _, r := range names {
		ids = append(ids, r-'A'+1)
	}
	return ids
}
