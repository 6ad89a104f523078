package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/coordinator/group/streams"
	"github.com/moldau-broker/moldau/coordinator/group/streams/topology"
)

// fillStreamsResponse returns the coordinator's reply for a streams group that reads topic t, and
// whose changelog topic u is missing.
func fillStreamsResponse(resp kmsg.Response) any {
	changelogs := []kmsg.TopicInfo{{Topic: "u"}}
	switch resp := resp.(type) {
	case *kmsg.StreamsGroupHeartbeatResponse:
		resp.Status = append(resp.Status, *topology.NewHeartbeatStatus(topology.StatusMissingInternalTopics, "missing"))
		return &streams.HeartbeatReply{StreamsGroupHeartbeatResponse: resp, MissingTopics: changelogs}
	case *kmsg.StreamsGroupDescribeResponse:
		g := newDescribeStreamsGroupErrorResult("g", 0)
		g.Topology = &kmsg.StreamsGroupDescribeResponseGroupTopology{
			Subtopologies: []kmsg.StreamsGroupDescribeResponseGroupTopologySubtopology{{SourceTopics: []string{"t"}, StateChangelogTopics: changelogs}},
		}
		resp.Groups = append(resp.Groups, g)
	}
	return resp
}

const streamsTopicDenied = `{Groups:[{TOPIC_AUTHORIZATION_FAILED ErrorMessage:"The described group uses topics that the client is not authorized to describe." Group:"g"}]}`

var rightsOfStreamsGroups = []authzCase{
	{
		name: "StreamsGroupHeartbeat",
		suffice: []string{
			"READ GROUP g; DESCRIBE TOPIC t; DESCRIBE TOPIC u; CREATE TOPIC u",
			"READ GROUP g; DESCRIBE TOPIC t; DESCRIBE TOPIC u; CREATE CLUSTER kafka-cluster",
		},
		req: func() kmsg.Request {
			return &kmsg.StreamsGroupHeartbeatRequest{Version: 1, Group: "g", Topology: &topology.Topology{
				Subtopologies: []topology.Subtopology{{SourceTopics: []string{"t"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: "u"}}}},
			}}
		},
		served: `{Status:[{StatusCode:3 StatusDetail:"missing"}]}`,
		without: []deniedCase{
			{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED Status:[]}`},
			{"DESCRIBE TOPIC t", `{TOPIC_AUTHORIZATION_FAILED Status:[]}`},
			{"DESCRIBE TOPIC u", `{TOPIC_AUTHORIZATION_FAILED Status:[]}`},
			{"CREATE CLUSTER kafka-cluster; CREATE TOPIC u", `{Status:[{StatusCode:3 StatusDetail:"missing; Unauthorized to CREATE on topics u."}]}`},
		},
	},
	{
		name: "StreamsGroupDescribe", suffice: []string{"DESCRIBE GROUP g; DESCRIBE TOPIC t; DESCRIBE TOPIC u"},
		req:    func() kmsg.Request { return &kmsg.StreamsGroupDescribeRequest{Version: 1, Groups: []string{"g"}} },
		served: `{Groups:[{Group:"g" Topology:{Subtopologies:[{SourceTopics:["t"] StateChangelogTopics:[{Topic:"u"}]}]}}]}`,
		without: []deniedCase{
			{"DESCRIBE GROUP g", `{Groups:[{GROUP_AUTHORIZATION_FAILED Group:"g"}]}`},
			{"DESCRIBE TOPIC t", streamsTopicDenied},
			{"DESCRIBE TOPIC u", streamsTopicDenied},
		},
	},
	{
		name: "StreamsGroupTopologyDescriptionUpdate", suffice: []string{"READ GROUP g"},
		req:     func() kmsg.Request { return &kmsg.StreamsGroupTopologyDescriptionUpdateRequest{Group: "g"} },
		served:  `{}`,
		without: []deniedCase{{"READ GROUP g", `{GROUP_AUTHORIZATION_FAILED}`}},
	},
}
