package client

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Moldau is what IdentifyNode returns for a node of this project.
const Moldau = "Moldau"

// IdentifyNode returns the product of the broker or controller with this id and address: Moldau, or "Apache Kafka"
// with its release if that is known. The user needs DescribeConfigs on the cluster. If the client's login fails, it
// tries without one, because a controller listener often has none.
func (cl *Client) IdentifyNode(ctx context.Context, id int32, address string) (string, error) {
	if address == "" {
		return "", errors.New("the node has no known address")
	}
	product, err := identify(ctx, id, append(slices.Clone(cl.Raw.Opts()), kgo.SeedBrokers(address)))
	if err != nil && ctx.Err() == nil {
		return identify(ctx, id, []kgo.Opt{kgo.SeedBrokers(address)})
	}
	return product, err
}

func identify(ctx context.Context, id int32, opts []kgo.Opt) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, brokerPatience)
	defer cancel()
	fresh, err := kgo.NewClient(opts...)
	if err != nil {
		return "", err
	}
	defer fresh.Close()
	node, req := fresh.SeedBrokers()[0], kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: BrokerResource(id).Name, ConfigNames: []string{config.ProduceValidation}},
	}
	described, err := req.RequestWith(ctx, node)
	if err != nil {
		return "", err
	}
	for _, r := range described.Resources {
		if err := ErrorFromCode(r.ErrorCode, r.ErrorMessage); err != nil {
			return "", err
		}
		// Apache Kafka lists an unknown setting if its file has it, but hides the value.
		if len(r.Configs) > 0 && r.Configs[0].Value != nil {
			return Moldau, nil
		}
	}
	versions, err := newVersionsRequest().RequestWith(ctx, node)
	if err != nil {
		return "", err
	}
	for _, f := range versions.SupportedFeatures {
		if release := metadata.VersionLevel(f.MaxVersion).Release(); f.Name == metadata.FeatureMetadataVersion && release != "" {
			return "Apache Kafka " + release, nil
		}
	}
	return "Apache Kafka", nil
}

func newVersionsRequest() *kmsg.ApiVersionsRequest {
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "moldau", "1"
	return req
}

// FinalizedFeatures returns the feature levels of the cluster by name. A cluster with ZooKeeper has none.
func (cl *Client) FinalizedFeatures(ctx context.Context) (map[string]int16, error) {
	resp, err := sendToAnyBroker[*kmsg.ApiVersionsResponse](ctx, cl, newVersionsRequest())
	if err != nil {
		return nil, err
	}
	levels := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		levels[f.Name] = f.MaxVersionLevel
	}
	return levels, ErrorFromCode(resp.ErrorCode, nil)
}
