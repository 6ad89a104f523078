package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/broker/internal/server"
)

// errDown is the error for a request that is made while the broker is down.
var errDown = errors.New("the broker is down: call Restart first")

// SendToAnyNode sends a request to any running node; see SendToNode.
func (c *Cluster) SendToAnyNode(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.SendToNode(ctx, c.chooseNodeForRequest(), req)
}

// SendToNode passes a request directly to a node's request handler, without a connection. It uses the
// newest API version that the node offers to clients. Test hooks do not intercept the request.
func (c *Cluster) SendToNode(ctx context.Context, node int, req kmsg.Request) (kmsg.Response, error) {
	return c.sendRequest(ctx, node, req, true)
}

// sendTypedRequest sends a request directly to a node and returns the response as type R. It ignores the version
// limits in Config.MaxVersions.
func sendTypedRequest[R kmsg.Response](ctx context.Context, c *Cluster, node int, req kmsg.Request) (R, error) {
	resp, err := c.sendRequest(ctx, node, req, false)
	typed, _ := resp.(R) // It is nil after an error.
	return typed, err
}

// chooseNodeForRequest returns the node that is most likely able to answer a request.
func (c *Cluster) chooseNodeForRequest() int {
	ids := c.availableNodeIDsOrNode1()
	return ids[max(0, slices.IndexFunc(ids, c.links.canReachController))]
}

func (c *Cluster) sendRequest(ctx context.Context, node int, req kmsg.Request, limitVersions bool) (kmsg.Response, error) {
	if err := c.cfg.checkNodeIDs(node); err != nil {
		return nil, err
	}
	c.mu.Lock()
	p := c.mu.running[node]
	if p == nil || !p.IsServing() {
		c.mu.Unlock()
		return nil, fmt.Errorf("node %d: %w", node, errDown)
	}
	p.calls.Add(1)
	c.mu.Unlock()
	defer p.calls.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()

	handler, readVersions := p.handler, p.versions
	if limitVersions {
		handler = dynamicVersionLimiter{handler, c}
		readVersions = func() ([]kmsg.ApiVersionsResponseApiKey, error) { return c.readVersions(ctx, handler) }
	}
	versions, err := readVersions()
	if err != nil {
		return nil, err
	}
	for _, k := range versions {
		if k.ApiKey == req.Key() {
			req.SetVersion(min(k.MaxVersion, req.MaxVersion()))
			return c.sendToBrokerHandler(ctx, handler, req)
		}
	}
	return nil, fmt.Errorf("the broker does not serve %s", kmsg.NameForKey(req.Key()))
}

// readVersions returns the APIs and versions that a handler serves.
func (c *Cluster) readVersions(ctx context.Context, handler server.Handler) ([]kmsg.ApiVersionsResponseApiKey, error) {
	resp, err := c.sendToBrokerHandler(ctx, handler, kmsg.NewPtrApiVersionsRequest())
	if err != nil {
		return nil, err
	}
	return resp.(*kmsg.ApiVersionsResponse).ApiKeys, nil
}

// sendToBrokerHandler passes a request to the broker's handler.
func (c *Cluster) sendToBrokerHandler(ctx context.Context, handler server.Handler, req kmsg.Request) (kmsg.Response, error) {
	id := "brokertest"
	call := &rpc.Request{
		Key: req.Key(), Version: req.GetVersion(), ClientID: &id, Body: req.AppendTo(nil),
		Conn: &rpc.Conn{
			Listener: c.cfg.Listeners[0].Name, Protocol: "PLAINTEXT", Authenticated: true, Principal: c.cfg.Principal,
			Peer: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, Local: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)},
		},
	}
	a, err := handler.Serve(ctx, call)
	if err != nil {
		return nil, err
	}
	resp, _, err := decodeResponse(call, a)
	return resp, err
}

// kafkaErrorFromCode returns the error of a Kafka error code, with the broker's message if there is one.
func kafkaErrorFromCode(code int16, message *string) error {
	err := kerr.ErrorForCode(code)
	if err != nil && message != nil {
		return fmt.Errorf("%w (%s)", err, *message)
	}
	return err
}

// createInitialTopicsAndRecords creates Config.Topics and Config.Records.
func (c *Cluster) createInitialTopicsAndRecords(ctx context.Context) error {
	topics := slices.Clone(c.cfg.Topics)
	for _, r := range c.cfg.Records {
		if !slices.ContainsFunc(topics, func(t broker.Topic) bool { return t.Name == r.Topic }) {
			topics = append(topics, broker.Topic{Name: r.Topic, Partitions: 1})
		}
	}
	for _, t := range topics {
		if _, err := c.CreateTopic(ctx, t); err != nil && (c.cfg.Dir == "" || !errors.Is(err, kerr.TopicAlreadyExists)) {
			return err
		}
	}
	for _, r := range c.cfg.Records {
		if err := c.Produce(ctx, r.Topic, r.Records); err != nil {
			return err
		}
	}
	return nil
}

// CreateTopic creates a topic and waits until clients can use it. t.Partitions must not be 0. With
// -1, the broker's num.partitions applies.
func (c *Cluster) CreateTopic(ctx context.Context, t broker.Topic) (TopicState, error) {
	entry := kmsg.CreateTopicsRequestTopic{Topic: t.Name, NumPartitions: t.Partitions, ReplicationFactor: cmp.Or(t.Replicas, -1)}
	for name, value := range t.Configs {
		entry.Configs = append(entry.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, entry)
	resp, err := sendTypedRequest[*kmsg.CreateTopicsResponse](ctx, c, c.chooseNodeForRequest(), req)
	if err == nil {
		err = kafkaErrorFromCode(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
	}
	if err != nil {
		return TopicState{}, fmt.Errorf("topic %s was not made: %w", t.Name, err)
	}
	return c.WaitForTopic(ctx, DefaultWaitTimeout, t.Name)
}

// DeleteTopic deletes a topic. It then waits until the topic is gone from the metadata of every
// available node that can reach the controller.
func (c *Cluster) DeleteTopic(ctx context.Context, topic string) error {
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &topic}}
	resp, err := sendTypedRequest[*kmsg.DeleteTopicsResponse](ctx, c, c.chooseNodeForRequest(), req)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("topic %s was not deleted: %w", topic, err)
	}
	return retryUntilSuccess(ctx, DefaultWaitTimeout, func(ctx context.Context) error {
		for _, node := range c.availableNodeIDs() {
			// Compare the ids, because a client may already have created the topic again.
			if t, err := c.readTopicMetadataOnNode(ctx, node, topic); err == nil && t.TopicID == resp.Topics[0].TopicID && c.links.canReachController(node) {
				return fmt.Errorf("node %d still has the deleted topic %s", node, topic)
			}
		}
		return nil
	})
}
