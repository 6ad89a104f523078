package bench

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// minimalServerAPIVersions lists the API versions that MinimalServer supports. The franz-go client needs
// these APIs to create a topic, write to it and read it. Within each listed range, all versions have
// the same wire format.
var minimalServerAPIVersions = []struct {
	key       kmsg.Key
	low, high int16
}{
	{kmsg.Produce, 9, 11},
	{kmsg.Fetch, 12, 12},
	{kmsg.ListOffsets, 6, 6},
	{kmsg.Metadata, 9, 12},
	{kmsg.ApiVersions, 0, 3},
	{kmsg.CreateTopics, 5, 6},
	{kmsg.DeleteTopics, 4, 5},
	{kmsg.InitProducerID, 2, 4},
}

// supportsAPIVersion reports whether MinimalServer supports the version of a request.
func supportsAPIVersion(q requestHeader) bool {
	for _, v := range minimalServerAPIVersions {
		if v.key == q.key {
			return v.low <= q.version && q.version <= v.high
		}
	}
	return false
}

// hasFlexibleHeader reports whether the header of a request has tagged fields.
func hasFlexibleHeader(q requestHeader) bool { return q.key != kmsg.ApiVersions || q.version >= 3 }

// handleRequest handles one request.
func (c *minimalServerConn) handleRequest(ctx context.Context, q requestHeader, r *requestReader) error {
	if !supportsAPIVersion(q) {
		if q.key == kmsg.ApiVersions {
			// If the request version is too new, respond with version 0, as the protocol
			// requires.
			r.skip(r.left)
			resp := c.server.handleAPIVersions()
			resp.ErrorCode = kerr.UnsupportedVersion.Code
			return c.sendResponse(requestHeader{kmsg.ApiVersions, 0, q.correlation}, resp)
		}
		return fmt.Errorf("API %d version %d is not served by the probe", q.key, q.version)
	}
	if q.key == kmsg.Produce {
		return c.handleProduce(q, r)
	}
	body := make([]byte, r.left)
	if r.readBytes(body); r.err != nil {
		return r.err
	}
	req := q.key.Request()
	req.SetVersion(q.version)
	if err := req.ReadFrom(body); err != nil {
		return err
	}
	var resp kmsg.Response
	switch req := req.(type) {
	case *kmsg.FetchRequest:
		return c.handleFetch(ctx, q, req)
	case *kmsg.ApiVersionsRequest:
		resp = c.server.handleAPIVersions()
	case *kmsg.MetadataRequest:
		resp = c.server.handleMetadata(req)
	case *kmsg.ListOffsetsRequest:
		resp = c.server.handleListOffsets(req)
	case *kmsg.CreateTopicsRequest:
		resp = c.server.handleCreateTopics(req)
	case *kmsg.DeleteTopicsRequest:
		resp = c.server.handleDeleteTopics(req)
	case *kmsg.InitProducerIDRequest:
		resp = &kmsg.InitProducerIDResponse{ProducerID: c.server.nextProducerID(), ProducerEpoch: 0}
	default:
		return fmt.Errorf("BUG: API %d is offered and not served", q.key)
	}
	return c.sendResponse(q, resp)
}

func (c *minimalServerConn) sendResponse(q requestHeader, resp kmsg.Response) error {
	resp.SetVersion(q.version)
	c.beginResponse(q)
	c.out = resp.AppendTo(c.out)
	c.fillResponseLengthPrefix(0)
	_, err := c.conn.Write(c.out)
	return err
}

func (f *MinimalServer) handleAPIVersions() *kmsg.ApiVersionsResponse {
	resp := kmsg.NewPtrApiVersionsResponse()
	for _, v := range minimalServerAPIVersions {
		resp.ApiKeys = append(resp.ApiKeys, kmsg.ApiVersionsResponseApiKey{ApiKey: v.key.Int16(), MinVersion: v.low, MaxVersion: v.high})
	}
	return resp
}

const minimalServerNodeID = 1

func (f *MinimalServer) handleMetadata(req *kmsg.MetadataRequest) *kmsg.MetadataResponse {
	resp := kmsg.NewPtrMetadataResponse()
	resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: minimalServerNodeID, Host: f.host, Port: f.port})
	resp.ControllerID = minimalServerNodeID
	f.mu.Lock()
	defer f.mu.Unlock()
	if req.Topics == nil {
		for _, t := range f.mu.topics {
			resp.Topics = append(resp.Topics, buildTopicMetadata(t.name, t))
		}
	}
	for _, t := range req.Topics {
		if t.Topic != nil {
			resp.Topics = append(resp.Topics, buildTopicMetadata(*t.Topic, f.mu.topics[*t.Topic]))
		}
	}
	return resp
}

// buildTopicMetadata returns the metadata of a topic. t is nil if the topic does not exist.
func buildTopicMetadata(name string, t *minimalServerTopic) kmsg.MetadataResponseTopic {
	d := kmsg.NewMetadataResponseTopic()
	d.Topic = &name
	if t == nil {
		d.ErrorCode = kerr.UnknownTopicOrPartition.Code
		return d
	}
	for n := range t.partitions {
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Partition, p.Leader, p.LeaderEpoch = int32(n), minimalServerNodeID, 0
		p.Replicas, p.ISR = []int32{minimalServerNodeID}, []int32{minimalServerNodeID}
		d.Partitions = append(d.Partitions, p)
	}
	return d
}

// timestampEarliest is the ListOffsets timestamp that requests the first offset. For any other
// timestamp, MinimalServer returns the end offset.
const timestampEarliest = -2

func (f *MinimalServer) handleListOffsets(req *kmsg.ListOffsetsRequest) *kmsg.ListOffsetsResponse {
	resp := kmsg.NewPtrListOffsetsResponse()
	for _, t := range req.Topics {
		answer := kmsg.ListOffsetsResponseTopic{Topic: t.Topic}
		for _, q := range t.Partitions {
			a := kmsg.NewListOffsetsResponseTopicPartition()
			a.Partition = q.Partition
			if p := f.findTopic(t.Topic).partition(q.Partition); p == nil {
				a.ErrorCode = kerr.UnknownTopicOrPartition.Code
			} else {
				a.Offset, a.LeaderEpoch = 0, 0
				if q.Timestamp != timestampEarliest {
					a.Offset = p.endOffset()
				}
			}
			answer.Partitions = append(answer.Partitions, a)
		}
		resp.Topics = append(resp.Topics, answer)
	}
	return resp
}

func (f *MinimalServer) handleCreateTopics(req *kmsg.CreateTopicsRequest) *kmsg.CreateTopicsResponse {
	resp := kmsg.NewPtrCreateTopicsResponse()
	for _, t := range req.Topics {
		flush := false
		for _, c := range t.Configs {
			flush = flush || c.Name == "flush.messages" && c.Value != nil && *c.Value == "1"
		}
		answer := kmsg.NewCreateTopicsResponseTopic()
		answer.Topic = t.Topic
		f.createTopicIfMissing(t.Topic, max(int(t.NumPartitions), 1), flush)
		resp.Topics = append(resp.Topics, answer)
	}
	return resp
}

func (f *MinimalServer) handleDeleteTopics(req *kmsg.DeleteTopicsRequest) *kmsg.DeleteTopicsResponse {
	resp := kmsg.NewPtrDeleteTopicsResponse()
	for _, name := range req.TopicNames {
		f.deleteTopic(name)
		resp.Topics = append(resp.Topics, kmsg.DeleteTopicsResponseTopic{Topic: &name})
	}
	return resp
}
