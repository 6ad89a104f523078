package testcluster

import (
	"context"
	"errors"
	"fmt"

	brokernode "github.com/moldau-broker/moldau/broker/internal/node"
	"github.com/moldau-broker/moldau/internal/schemaid"
)

// decodeBySchema replaces each key and value that has a schema id with its JSON form.
func (c *Cluster) decodeBySchema(ctx context.Context, topic string, records []Record) error {
	p := c.findRunningBroker(c.chooseNodeForRequest())
	if p == nil || !p.IsServing() {
		return errDown
	}
	decoder := brokernode.RecordDecoder(p.node)
	if decoder == nil || c.RegistryURLs() == nil {
		return errors.New("records can be decoded only by the cluster's own schema registry; start the cluster with one")
	}
	decode, err := decoder.NewDecodeFunc(topic)
	if err != nil {
		return err
	}
	for i, r := range records {
		var keyErr, valueErr error
		records[i].Key, keyErr = decode(ctx, r.Key, r.lastHeader(schemaid.KeyHeader), true)
		records[i].Value, valueErr = decode(ctx, r.Value, r.lastHeader(schemaid.ValueHeader), false)
		if err := errors.Join(keyErr, valueErr); err != nil {
			return fmt.Errorf("the record at offset %d of %s-%d cannot be decoded: %w", r.Offset, topic, r.Partition, err)
		}
	}
	return nil
}

func (r Record) lastHeader(key string) (value []byte) {
	for _, h := range r.Headers {
		if h.Key == key {
			value = h.Value
		}
	}
	return value
}
