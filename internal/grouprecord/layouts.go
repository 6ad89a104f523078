package grouprecord

import "sync"

// layout describes the key and the value of one record type.
type layout struct {
	name        string
	key         []field
	lastVersion int16
	value       printFunc
}

func plain(name string, value printFunc, versions ...int16) field {
	return field{name: name, print: value, versions: versions}
}

func tagged(name string, value printFunc) field {
	return field{name: name, print: value, isTagged: true}
}

// layouts has the record types by the number that begins their keys.
var layouts = sync.OnceValue(func() map[int16]layout {
	var (
		texts      = array(text)
		group      = plain("group", text)
		ofGroup    = []field{group}
		ofMember   = []field{group, plain("member", text)}
		partitions = plain("partitions", array(int32Value))
		topicID    = plain("topic_id", uuid)
		topic      = plain("topic", text)
		epoch      = plain("epoch", int32Value)
		instance   = plain("instance_id", text)
		rack       = plain("rack", text)
		clientID   = plain("client_id", text)
		clientHost = plain("client_host", text)
		previous   = plain("previous_epoch", int32Value)
		state      = plain("state", int8Value)
		rebalance  = plain("rebalance_timeout_ms", int32Value)
		session    = plain("session_timeout_ms", int32Value)
		epochs     = tagged("assignment_epochs", array(int32Value))
		assignment = array(object(topicID, partitions, epochs))
		named      = array(object(topicID, topic, partitions))
		tasks      = array(object(plain("subtopology", text), partitions, epochs))
		pairs      = array(object(plain("key", text), plain("value", text)))
		subscribed = memberBytes(texts)
		target     = object(epoch, tagged("time", timestamp))
		indexes    = array(int16Value)
		internal   = array(object(topic, plain("partitions", int32Value), plain("replicas", int16Value), plain("settings", pairs)))
	)
	offset := layout{"offset_commit", []field{group, topic, plain("partition", int32Value)}, 4, object(
		plain("offset", int64Value), plain("leader_epoch", int32Value, 3, 4), plain("metadata", text),
		plain("commit_time", timestamp), plain("expiry_time", timestamp, 1), tagged("topic_id", uuid),
	)}
	return map[int16]layout{
		0: offset,
		1: offset,
		2: {"classic_group", ofGroup, 4, object(
			plain("protocol_type", protocolType), plain("generation", int32Value), plain("protocol", text), plain("leader", text),
			plain("state_time", timestamp, 2, 3, 4), plain("members", array(object(
				plain("member", text), plain("instance_id", text, 3, 4), clientID, clientHost, plain("rebalance_timeout_ms", int32Value, 1, 2, 3, 4),
				session, plain("subscription", subscribed), plain("assignment", memberBytes(array(object(topic, partitions)))),
			))),
		)},

		3: {"consumer_group", ofGroup, 0, object(epoch, tagged("metadata_hash", int64Value))},
		4: {"consumer_group_topics", ofGroup, 0, object(plain("topics", array(object(
			topicID, topic, plain("partitions", int32Value), plain("racks", array(object(plain("partition", int32Value), plain("racks", texts)))),
		))))},
		5: {"consumer_member", ofMember, 0, object(
			instance, rack, clientID, clientHost, plain("topics", texts), plain("pattern", text), rebalance, plain("assignor", text),
			tagged("classic", nullable(object(session, plain("protocols", array(object(plain("name", text), plain("metadata", subscribed))))))),
		)},
		6:  {"consumer_target_epoch", ofGroup, 0, target},
		7:  {"consumer_target_assignment", ofMember, 0, object(plain("assigned", assignment))},
		8:  {"consumer_assignment", ofMember, 0, object(epoch, previous, state, plain("assigned", assignment), plain("revoking", assignment))},
		16: {"consumer_pattern", []field{group, plain("pattern", text)}, 0, object(plain("topics", texts), plain("version", int64Value), plain("time", timestamp))},

		10: {"share_member", ofMember, 0, object(rack, clientID, clientHost, plain("topics", texts))},
		11: {"share_group", ofGroup, 0, object(epoch, plain("metadata_hash", int64Value))},
		12: {"share_target_epoch", ofGroup, 0, target},
		13: {"share_target_assignment", ofMember, 0, object(plain("assigned", assignment))},
		14: {"share_assignment", ofMember, 0, object(epoch, previous, state, plain("assigned", assignment))},
		15: {"share_partitions", ofGroup, 0, object(plain("initializing", named), plain("initialized", named), plain("deleting", array(object(topicID, topic))))},

		17: {"streams_group", ofGroup, 0, object(
			epoch, plain("metadata_hash", int64Value), tagged("validated_topology_epoch", int32Value), tagged("assignment_settings", pairs),
			tagged("stored_description_epoch", int32Value), tagged("failed_description_epoch", int32Value),
		)},
		19: {"streams_member", ofMember, 0, object(
			instance, rack, clientID, clientHost, rebalance, plain("topology_epoch", int32Value), plain("process_id", text),
			plain("endpoint", nullable(object(plain("host", text), plain("port", uint16Value)))), plain("client_tags", pairs),
		)},
		20: {"streams_target_epoch", ofGroup, 0, target},
		21: {"streams_target_assignment", ofMember, 0, object(plain("active", tasks), plain("standby", tasks), plain("warmup", tasks))},
		22: {"streams_assignment", ofMember, 0, object(
			epoch, previous, state, plain("active", tasks), plain("standby", tasks), plain("warmup", tasks),
			plain("revoking_active", tasks), plain("revoking_standby", tasks), plain("revoking_warmup", tasks),
		)},
		23: {"streams_topology", ofGroup, 0, object(epoch, plain("subtopologies", array(object(
			plain("id", text), plain("source_topics", texts), plain("source_patterns", texts), plain("changelog_topics", internal),
			plain("repartition_sinks", texts), plain("repartition_sources", internal),
			plain("copartition_groups", array(object(plain("source_topics", indexes), plain("source_patterns", indexes), plain("repartition_sources", indexes)))),
		))))},
	}
})
