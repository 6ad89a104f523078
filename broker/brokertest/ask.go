package brokertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/api"
)

// errDown is the error for a request that is made while the broker is down.
var errDown = errors.New("the broker is down: call Restart first")

// Do sends any request directly to a running node, without a client or connection, and returns the
// response. It uses the newest supported version of the request. Hooks do not see the request. Do
// also works while Cut disconnects the clients. Use Do for requests that Cluster has no method for.
func (c *Cluster) Do(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	ids := c.servingNodes()
	if len(ids) == 0 {
		return nil, errDown
	}
	if i := slices.IndexFunc(ids, c.links.canReachController); i >= 0 {
		return c.DoAt(ctx, ids[i], req)
	}
	return c.DoAt(ctx, ids[0], req)
}

// DoAt is like Do, but sends the request to a specific node, such as a leader or a
// coordinator.
func (c *Cluster) DoAt(ctx context.Context, node int, req kmsg.Request) (kmsg.Response, error) {
	if err := c.opts.checkNodeID(node); err != nil {
		return nil, err
	}
	c.mu.Lock()
	p := c.mu.running[node]
	if p == nil || !p.isReady() {
		c.mu.Unlock()
		return nil, fmt.Errorf("node %d: %w", node, errDown)
	}
	p.calls.Add(1)
	c.mu.Unlock()
	defer p.calls.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(p.ctx, cancel)()

	versions := kmsg.NewPtrApiVersionsRequest()
	resp, err := p.callRequestHandler(ctx, versions)
	if err != nil {
		return nil, err
	}
	for _, k := range resp.(*kmsg.ApiVersionsResponse).ApiKeys {
		if k.ApiKey == req.Key() {
			req.SetVersion(min(k.MaxVersion, req.MaxVersion()))
			return p.callRequestHandler(ctx, req)
		}
	}
	return nil, fmt.Errorf("the broker does not serve %s", kmsg.NameForKey(req.Key()))
}

// callRequestHandler passes a request to the broker's handler.
func (p *runningBroker) callRequestHandler(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	id := "brokertest"
	call := &api.Call{
		Key: req.Key(), Version: req.GetVersion(), ClientID: &id, Body: req.AppendTo(nil),
		Conn: &api.Conn{
			Listener: clientListener, Protocol: "PLAINTEXT", Authenticated: true, Principal: "User:ANONYMOUS",
			Peer: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, Local: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)},
		},
	}
	a, err := p.handler.Serve(ctx, call)
	if err != nil {
		return nil, err
	}
	resp, _, err := decodeResponse(call, a)
	return resp, err
}

// createInitialData creates the topics and records specified by the Topic and Records options.
func (c *Cluster) createInitialData() error {
	topics := c.opts.topics
	named := map[string]bool{}
	for _, t := range topics {
		named[t.name] = true
	}
	for _, s := range c.opts.seeds {
		if !named[s.topic] {
			named[s.topic] = true
			topics = append(topics, initialTopic{name: s.topic, partitions: 1})
		}
	}
	if err := c.createTopics(topics); err != nil {
		return err
	}
	for _, s := range c.opts.seeds {
		if err := c.produceRecords(context.Background(), s.topic, s.records); err != nil {
			return err
		}
	}
	return nil
}

// createTopics creates topics. Topics that already exist in the data directory are left unchanged.
func (c *Cluster) createTopics(topics []initialTopic) error {
	if len(topics) == 0 {
		return nil
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	for _, t := range topics {
		rt := kmsg.NewCreateTopicsRequestTopic()
		rt.Topic, rt.NumPartitions, rt.ReplicationFactor = t.name, int32(t.partitions), -1
		for name, value := range t.config {
			rc := kmsg.NewCreateTopicsRequestTopicConfig()
			rc.Name, rc.Value = name, &value
			rt.Configs = append(rt.Configs, rc)
		}
		req.Topics = append(req.Topics, rt)
	}
	resp, err := c.Do(context.Background(), req)
	if err != nil {
		return fmt.Errorf("topics were not made: %w", err)
	}
	var errs []error
	for _, t := range resp.(*kmsg.CreateTopicsResponse).Topics {
		err := kerr.ErrorForCode(t.ErrorCode)
		if err == nil || (c.opts.dir != "" && errors.Is(err, kerr.TopicAlreadyExists)) {
			continue
		}
		if t.ErrorMessage != nil {
			err = fmt.Errorf("%w: %s", err, *t.ErrorMessage)
		}
		errs = append(errs, fmt.Errorf("topic %s was not made: %w", t.Topic, err))
	}
	if len(errs) > 0 || len(c.nodes) == 1 {
		return errors.Join(errs...)
	}
	return retryUntilSuccess(context.Background(), func(ctx context.Context) error { return c.checkAllNodesKnowTopics(ctx, topics) })
}

// checkAllNodesKnowTopics returns an error unless all nodes know these topics.
func (c *Cluster) checkAllNodesKnowTopics(ctx context.Context, topics []initialTopic) error {
	for _, n := range c.nodes {
		for _, t := range topics {
			if _, err := c.describeTopicOnNode(ctx, n.id, t.name); err != nil {
				return fmt.Errorf("topic %s at node %d: %w", t.name, n.id, err)
			}
		}
	}
	return nil
}
