package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/tagged/dirstate"
	"github.com/moldau-broker/moldau/internal/tagged/quarantinestate"
	"github.com/moldau-broker/moldau/internal/tagged/scrubstate"
)

// LogDir describes one log directory of a broker.
type LogDir struct {
	Broker int32
	Path   string // Empty if the broker has not answered.
	// State is "online", "cordoned", "full", "offline" or "unknown". Problem explains the last two.
	State, Problem string
	// Replicas does not count the Arriving ones, which are being copied from another directory.
	Replicas, Arriving int
	TopicBytes         map[string]int64 // The size of the replicas here, by topic.
	// TotalBytes and FreeBytes are those of the volume; -1 if unknown.
	TotalBytes, FreeBytes int64
	// UntilFull is negative if the disk does not fill, or if the broker does not tell, as Apache Kafka.
	UntilFull  time.Duration
	Scrub      *scrubstate.Status // Nil if the broker does not tell.
	Quarantine quarantinestate.List
}

// DescribeCorruption returns a sentence for each range of records that a replica cannot serve. topic may be empty for all.
func (d LogDir) DescribeCorruption(topic string) (texts []string) {
	if d.Scrub == nil {
		return nil
	}
	for _, h := range d.Scrub.Corruption {
		if topic == "" || h.Topic == topic {
			texts = append(texts, d.describeRange(h)+".")
		}
	}
	return texts
}

func (d LogDir) describeRange(h scrubstate.Corruption) string {
	state := "are corrupt, and no other replica has provided a copy yet"
	switch {
	case h.Lost:
		state = "are lost, because a salvage has given them up"
	case h.NeedsOperator():
		state = "are corrupt, and no running replica can repair them, so consumers stop there"
	case h.Salvage != nil:
		state = "are corrupt, and a salvage is giving them up"
	}
	return fmt.Sprintf("Offsets %d to %d of %s-%d on node %d %s", h.First, h.Last, h.Topic, h.Partition, d.Broker, state)
}

// DescribeProblem returns a sentence if the directory is full or offline, and otherwise "".
func (d LogDir) DescribeProblem() string {
	switch d.State {
	case "full":
		return fmt.Sprintf("%s of broker %d is full and rejects writes", d.Path, d.Broker)
	case "offline":
		return fmt.Sprintf("%s of broker %d is offline: %s", d.Path, d.Broker, d.Problem)
	}
	return ""
}

// UsedPercent returns how much of the volume is used, also by other programs; -1 if unknown.
func (d LogDir) UsedPercent() int {
	if d.TotalBytes <= 0 || d.FreeBytes < 0 {
		return -1
	}
	return int(100 * (1 - float64(d.FreeBytes)/float64(d.TotalBytes)))
}

// LogDirs asks the brokers for their log directories. A broker that does not tell them gets one entry in the
// state "unknown". It needs the right to describe the cluster.
func (cl *Client) LogDirs(ctx context.Context, brokers []int32) []LogDir {
	return cl.Scrub(ctx, brokers, scrubstate.Request{})
}

// Scrub is like LogDirs, and can also start a scrub.
func (cl *Client) Scrub(ctx context.Context, brokers []int32, scrub scrubstate.Request) []LogDir {
	return cl.describeDirs(ctx, brokers, scrub, nil)
}

// describeDirs counts the replicas of the given topics, or of all for nil.
func (cl *Client) describeDirs(ctx context.Context, brokers []int32, scrub scrubstate.Request, topics []kmsg.DescribeLogDirsRequestTopic) []LogDir {
	answers := make([][]LogDir, len(brokers))
	var asking sync.WaitGroup
	for i, id := range brokers {
		asking.Go(func() {
			req := &kmsg.DescribeLogDirsRequest{Topics: topics}
			dirstate.Ask(req)
			scrubstate.Ask(req, scrub)
			quarantinestate.Ask.Put(&req.UnknownTags, quarantinestate.Request{})
			resp, err := req.RequestWith(ctx, cl.Raw.Broker(int(id)))
			if err == nil {
				err = ErrorFromCode(resp.ErrorCode, nil)
			}
			if err != nil {
				answers[i] = []LogDir{{Broker: id, State: "unknown", Problem: err.Error(), TotalBytes: -1, FreeBytes: -1, UntilFull: -1}}
				return
			}
			for j := range resp.Dirs {
				answers[i] = append(answers[i], toLogDir(id, &resp.Dirs[j]))
			}
		})
	}
	asking.Wait()
	dirs := slices.Concat(answers...)
	slices.SortFunc(dirs, func(a, b LogDir) int { return cmp.Or(cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Path, b.Path)) })
	return dirs
}

func toLogDir(broker int32, d *kmsg.DescribeLogDirsResponseDir) LogDir {
	state, _ := dirstate.Get(d)
	dir := LogDir{Broker: broker, Path: d.Dir, State: "online", TotalBytes: d.TotalBytes, FreeBytes: d.UsableBytes, UntilFull: state.UntilFull}
	dir.Quarantine, _ = quarantinestate.Listed.Get(&d.UnknownTags)
	if scrub, ok := scrubstate.Get(d); ok {
		dir.Scrub = &scrub
	}
	switch err := ErrorFromCode(d.ErrorCode, nil); {
	case err != nil:
		dir.State, dir.Problem = "offline", cmp.Or(state.Failure, err.Error())
	case state.Full:
		dir.State = "full"
	case d.IsCordoned:
		dir.State = "cordoned"
	}
	dir.TopicBytes = map[string]int64{}
	for _, t := range d.Topics {
		for _, p := range t.Partitions {
			dir.TopicBytes[t.Topic] += p.Size
			if p.IsFuture {
				dir.Arriving++
			} else {
				dir.Replicas++
			}
		}
	}
	return dir
}

// FormatUntilFull returns a forecast no more exactly than it is known, such as "5 hours"; "" if there is none.
func (d LogDir) FormatUntilFull() string {
	switch left := d.UntilFull; {
	case left < 0:
		return ""
	case left < 2*time.Minute:
		return "now"
	case left < 2*time.Hour:
		return strconv.Itoa(int(left.Minutes())) + " minutes"
	case left < 48*time.Hour:
		return strconv.Itoa(int(left.Hours())) + " hours"
	default:
		return strconv.Itoa(int(left.Hours()/24)) + " days"
	}
}
