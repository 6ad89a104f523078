package client

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// Kafka's tools and rpk cannot stop for a preview, because existing scripts run them. They announce the count on
// standard error before they delete. A failure to count changes nothing.

// announcePatience limits how long the count delays a tool.
const announcePatience = 3 * time.Second

func announce(ctx context.Context, w io.Writer, count func(context.Context) []Loss) {
	ctx, cancel := context.WithTimeout(ctx, announcePatience)
	defer cancel()
	losses := count(ctx)
	SortBy(losses, func(l Loss) string { return l.Topic })
	for _, l := range losses {
		if l.Records > 0 {
			fmt.Fprintf(w, "note: deleting from topic %s %v\n", l.Topic, l)
		}
	}
}

// AnnounceTopicDeletion prints how many records topics have.
func (cl *Client) AnnounceTopicDeletion(ctx context.Context, w io.Writer, topics ...string) {
	announce(ctx, w, func(ctx context.Context) []Loss {
		losses, _ := cl.LossOfTopics(ctx, topics...)
		return slices.Collect(maps.Values(losses))
	})
}

// AnnounceRecordDeletion prints how many records are before some offsets.
func (cl *Client) AnnounceRecordDeletion(ctx context.Context, w io.Writer, offsets kadm.Offsets) {
	before := map[TopicPartition]int64{}
	offsets.Each(func(o kadm.Offset) { before[TopicPartition{o.Topic, o.Partition}] = o.At })
	announce(ctx, w, func(ctx context.Context) []Loss { return slices.Collect(maps.Values(cl.LossBefore(ctx, before))) })
}

// AnnounceSettingChanges prints how many records changes of settings delete.
func (cl *Client) AnnounceSettingChanges(ctx context.Context, w io.Writer, changes SettingChanges) {
	announce(ctx, w, func(ctx context.Context) []Loss {
		losses, _ := cl.LossOfSettings(ctx, changes)
		return losses
	})
}
