package command

import (
	"context"
	"fmt"
	"strings"

	"github.com/moldau-broker/moldau/internal/checkedread"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/client/schemas"
	"github.com/moldau-broker/moldau/internal/client/serde"
	"github.com/moldau-broker/moldau/internal/objectstore"
	"github.com/moldau-broker/moldau/internal/retry"
	"github.com/moldau-broker/moldau/internal/rows/scratch"
	"github.com/moldau-broker/moldau/internal/schema"
	"github.com/moldau-broker/moldau/internal/schemaid"
	"github.com/moldau-broker/moldau/plugin/tables/keeper"
	"github.com/moldau-broker/moldau/plugin/tables/plan"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Report is the result of Verify.
type Report = keeper.Report

// IsRegistryError reports whether Verify has failed because of the schema registry.
func IsRegistryError(err error) bool { return keeper.CauseOf(err) == keeper.CauseRegistry }

// Verify compares the table with its topic, row by row. It calls progress after each file, with the totals so far.
func (t Table) Verify(ctx context.Context, cl *client.Client, store objectstore.Store, registry *schemas.Client, progress func(files, bytes int64)) (Report, error) {
	v, err := describeVerification(ctx, cl, t)
	if err != nil {
		return Report{}, err
	}
	k := &keeper.Keeper{
		Store: store, Sleep: retry.Sleep, Log: keeper.KafkaLog{Kafka: checkedread.Through(cl)},
		NewFile: func() (scratch.Disk, error) { return scratch.CreateTemp("moldau-table-") },
		FetchSchema: func(ctx context.Context, id schemaid.ID, by keeper.Use) (*schema.Schema, error) {
			ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
			defer cancel()
			return serde.FetchSchema(ctx, registry, id, by.Context, by.Topic+"-value")
		},
	}
	v.Progress, v.Newest = progress, func(ctx context.Context) (*plan.Head, error) {
		ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
		defer cancel()
		now, err := Read(ctx, cl, t.Topic)
		return now.head, err
	}
	report, err := k.Verify(ctx, v)
	if keeper.CauseOf(err) == keeper.CauseStore {
		err = fmt.Errorf("%w; this machine must reach the files, see --remote", err)
	}
	return report, err
}

func describeVerification(ctx context.Context, cl *client.Client, t Table) (keeper.Verification, error) {
	ctx, cancel := context.WithTimeout(ctx, cl.Timeout)
	defer cancel()
	v := keeper.Verification{Head: t.head}
	topic, err := readTopic(ctx, cl, t.Topic)
	if isNotFound(err) || err == nil && kafkaid.ID(topic.TopicID).String() != t.head.TopicID {
		return v, nil
	} else if err != nil {
		return v, err
	}
	v.Source = &keeper.Source{Topic: t.Topic, TopicID: topic.TopicID}
	for _, p := range topic.Partitions {
		if p.Leader >= 0 {
			v.Source.Leaders = append(v.Source.Leaders, checkedread.Leader{Partition: p.Partition, Broker: p.Leader, Epoch: -1})
		}
	}
	// Make sure that the leaders are current. A former leader lacks the newest records, so a correct table would seem to have extra
	// rows.
	if err := cl.ConfirmLeaders(ctx, topic); err != nil {
		return v, err
	}
	resource := client.TopicResource(t.Topic)
	settings, err := cl.ReadSettings(ctx, client.AnyBroker, []client.Resource{resource}, keeper.SourceSettings()...)
	v.Source.Configure(func(key string) string { return settings[resource][key].Value })
	v.IsCompacted = strings.Contains(settings[resource][config.CleanupPolicy].Value, "compact")
	return v, err
}
