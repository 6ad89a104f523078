package quiet

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/moldau-broker/moldau/integration"
	"github.com/moldau-broker/moldau/integration/cluster"
	"github.com/moldau-broker/moldau/integration/history"
)

const (
	writeInterval = 500 * time.Millisecond // The pause between two writes of a producer.
	valueBytes    = 200
	keys          = 4 // In each partition.
)

// application is a process with three producers and a consumer: clients/java/Application.java, or
// testdata/application.py. Its arguments are the addresses of the cluster, that of the source, and the topics to
// consume, each separated by commas. The test decides what it writes, by these lines:
//
//	PRODUCER send|commit|abort TOPIC PARTITION KEY VALUE ...   on its input; one write at a time for each producer
//	PRODUCER committed OFFSET ...                              the result of that write
//	PRODUCER aborted                                           as asked, or after an error that allows an abort
//	assigned                                                   the consumer continues at its committed offsets
//	record TOPIC-PARTITION OFFSET VALUE                        the consumer has read a committed record
//
// Every other error of a client ends the process, also a record without a transaction that was not delivered.
type application struct {
	*integration.Program
	name   string
	topics []string // Of its consumer.
}

// producerTopics has the topics of each producer of an application. A write has one record for each.
var producerTopics = map[string][]string{
	"transactional": {orders, payments, changes},
	"idempotent":    {clicks, clicks},
	"source":        {imported},
}

// producer is the state of one producer. The mutex of its load guards it.
type producer struct {
	app     *application
	name    string
	process int // Its number in the history.
	random  *rand.Rand

	write         *history.ClientOperation // The write in flight, or nil.
	wantsAbort    bool
	began         time.Time // Of the last write.
	lastCommitted time.Time // When the last committed write began.
}

// load drives the applications, and keeps their ledger. It is safe for concurrent use.
type load struct {
	t                *testing.T
	addrs            []string // The first two arguments of the applications.
	java, librdkafka *application
	ledger           ledger

	mu struct {
		sync.Mutex

		producers []*producer
		running   bool
		values    int

		longestWrite time.Duration // Since the last summary, like forcedAborts.
		forcedAborts int
	}
}

// startApplications starts the applications. They write only between start and stop.
func startApplications(t *testing.T, addrs, source []string) *load {
	l := &load{
		t: t, addrs: []string{strings.Join(addrs, ","), strings.Join(source, ",")},
		// Java's consumer can stall in a topic that is created again, also with Apache Kafka. It keeps the old leader
		// epoch, and ignores the leaders of the new topic, whose epochs are lower.
		java:       &application{name: "Java", topics: cluster.Without(allTopics, clicks)},
		librdkafka: &application{name: "librdkafka", topics: allTopics},
	}
	for _, app := range l.applications() {
		for _, name := range []string{"transactional", "idempotent", "source"} {
			n := len(l.mu.producers) + 1
			p := &producer{app: app, name: name, process: n, random: rand.New(rand.NewPCG(*seed, uint64(n)))}
			l.mu.producers = append(l.mu.producers, p)
		}
	}
	l.java.Program = integration.StartJava(t, func(line string) { l.onLine(l.java, line) }, "Application", l.args(l.java)...)
	l.startLibrdkafka()
	go func() {
		for {
			select {
			case <-t.Context().Done():
				return
			case <-time.After(writeInterval):
				l.beginWrites()
			}
		}
	}()
	return l
}

// startLibrdkafka starts the process of that application. The load must be stopped.
func (l *load) startLibrdkafka() {
	app := l.librdkafka
	command := append([]string{*python, integration.RepoPath("integration/quiet/testdata/application.py")}, l.args(app)...)
	app.Program = integration.StartProgram(l.t, func(line string) { l.onLine(app, line) }, command...)
}

func (l *load) args(app *application) []string {
	return append(slices.Clone(l.addrs), strings.Join(app.topics, ","))
}

func (l *load) applications() []*application { return []*application{l.java, l.librdkafka} }

func (l *load) start() { l.setRunning(true) }

// stop begins no more writes. findBusy tells when the last ones have ended.
func (l *load) stop() { l.setRunning(false) }

func (l *load) setRunning(running bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.running = running
}

// beginWrites gives each idle producer a write. One transaction in five is aborted.
func (l *load) beginWrites() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.mu.producers {
		if !l.mu.running || p.write != nil {
			continue
		}
		action := "send"
		if p.name == "transactional" {
			action = "commit"
			if p.random.IntN(5) == 0 {
				action = "abort"
			}
		}
		p.write, p.wantsAbort, p.began = &history.ClientOperation{Process: p.process}, action == "abort", time.Now()
		command := p.name + " " + action
		for _, topic := range producerTopics[p.name] {
			l.mu.values++
			partition, key := p.random.IntN(partitions), fmt.Sprint("key", p.random.IntN(keys))
			value := fmt.Sprint(key, "/", l.mu.values)
			p.write.Sends = append(p.write.Sends, history.Record{Partition: partitionOf(topic, partition), Offset: -1, Value: value})
			command += fmt.Sprintf(" %s %d %s %s", topic, partition, key, value+strings.Repeat(padding, valueBytes-len(value)))
		}
		fmt.Fprintln(p.app.Stdin, command) // If the process has ended, checkProcesses says so.
	}
}

// onLine handles a line of an application's output.
func (l *load) onLine(app *application, line string) {
	first, rest, _ := strings.Cut(line, " ")
	var err error
	switch first {
	case "assigned":
		l.ledger.addPoll(app.name, history.ClientOperation{Outcome: history.Committed, Moved: true})
	case "record":
		var record history.Record
		record, err = parseRecord(rest)
		l.ledger.addPoll(app.name, history.ClientOperation{Outcome: history.Committed, Polls: []history.Record{record}})
	default:
		err = l.endWrite(app, first, strings.Fields(rest))
	}
	if err != nil {
		l.t.Errorf("the %s application has printed %q: %v", app.name, line, err)
	}
}

func (l *load) endWrite(app *application, name string, result []string) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.mu.producers {
		if p.app != app || p.name != name || p.write == nil {
			continue
		}
		p.write.Outcome = history.Aborted
		if result[0] == "committed" {
			p.write.Outcome, p.lastCommitted = history.Committed, p.began
		} else if !p.wantsAbort {
			l.mu.forcedAborts++
		}
		for i, offset := range result[1:] {
			if p.write.Sends[i].Offset, err = strconv.ParseInt(offset, 10, 64); err != nil {
				return err
			}
		}
		l.ledger.addWrite(*p.write)
		p.write, l.mu.longestWrite = nil, max(l.mu.longestWrite, time.Since(p.began))
		return nil
	}
	return fmt.Errorf("no producer %s has a write in flight", name)
}

// findStalled names a producer that has committed no write that began after the time.
func (l *load) findStalled(since time.Time) error {
	return l.findProducer("has stalled", func(p *producer) bool { return p.lastCommitted.Before(since) })
}

// findBusy names a producer with a write in flight.
func (l *load) findBusy() error {
	return l.findProducer("waits for a result", func(p *producer) bool { return p.write != nil })
}

func (l *load) findProducer(problem string, has func(*producer) bool) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.mu.producers {
		if has(p) {
			return fmt.Errorf("the %s producer of %s %s", p.name, p.app.name, problem)
		}
	}
	return nil
}

// takeSummary describes what the applications have felt since the last call.
func (l *load) takeSummary() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	summary := fmt.Sprintf("longest write %v; %d transactions aborted by errors; %d records sent so far",
		l.mu.longestWrite.Round(100*time.Millisecond), l.mu.forcedAborts, l.mu.values)
	l.mu.longestWrite, l.mu.forcedAborts = 0, 0
	return summary
}
