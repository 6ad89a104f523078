package api

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/broker/internal/rpc"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// Records in all topics name the ids of the schema registry. If its topic loses records, those become unreadable,
// and the ids are given to other schemas. So the handlers refuse what would delete, truncate, expire or split it.

// FeatureSchemasTopic and the name of a topic make a feature in the registration of a broker that serves a
// schema registry. So the nodes without a registry know of the topic, too. No cluster finalizes the feature.
const FeatureSchemasTopic = "moldau.registry:"

// schemasTopics returns the topics of the cluster's schema registries. They may not exist yet.
func schemasTopics(im *controller.Image) (topics []string) {
	for b := range im.Brokers() {
		for feature := range b.Features {
			if topic, ok := strings.CutPrefix(feature, FeatureSchemasTopic); ok && !slices.Contains(topics, topic) {
				topics = append(topics, topic)
			}
		}
	}
	return topics
}

// posesAsRegistry reports whether a client wants to join as Confluent's registry, but may not write schemas. Our
// registry is read-only while that group has such a member, and many consumers may join any group.
func (e *HandlerEnv) posesAsRegistry(conn *rpc.Conn, req *kmsg.JoinGroupRequest) bool {
	if req.ProtocolType != "sr" {
		return false
	}
	im := e.Image()
	return req.Group == e.Settings.Layers(im).BrokerSettingGetter()(config.RegistryGroup) &&
		slices.ContainsFunc(schemasTopics(im), func(topic string) bool { return !e.mayAccessTopic(conn, kmsg.ACLOperationWrite, topic) })
}

// protectedTopics returns the topics of the cluster's schema registries, unless a setting allows their loss, and the
// journal of the tables.
func (e *HandlerEnv) protectedTopics(im *controller.Image) []string {
	topics := slices.DeleteFunc(schemasTopics(im), func(topic string) bool {
		_, exists := im.Topic(topic)
		return !exists
	})
	if len(topics) == 0 || !e.Settings.Layers(im).BrokerSettingGetter().Bool(config.RegistryProtectTopic) {
		topics = nil
	}
	if keepsTables(im) {
		topics = append(topics, config.TablesTopic)
	}
	return topics
}

// checkMayDelete refuses to delete a topic or its records, if it is one of protectedTopics or has the setting
// moldau.deletion.protection.
func checkMayDelete(im *controller.Image, protectedTopics []string, topic string) *controller.APIError {
	switch {
	case slices.Contains(protectedTopics, topic):
		return newProtectionError(topic, "delete them")
	case config.IsProtected(im.ResourceConfig(controller.KindTopic, topic)[config.DeletionProtection]):
		return newConfigError(kerr.PolicyViolation, "The %s", config.ExplainProtection(topic))
	}
	return nil
}

// newProtectionError explains a refusal. consequence continues the sentence "This would".
func newProtectionError(topic, consequence string) *controller.APIError {
	if topic == config.TablesTopic {
		return newConfigError(kerr.PolicyViolation, "The topic %s stores the state of all tables, and this request would "+
			"corrupt it. To remove a table, run moldau tables drop. To remove this topic, first start all brokers "+
			"without %s.", topic, config.TablesURL)
	}
	return newConfigError(kerr.PolicyViolation, "The schema registry keeps its schemas in the topic %s. This would %s, and records that "+
		"name a schema would be unreadable. If you want that, first run: moldau configs alter --broker all --set %s=false",
		topic, consequence, config.RegistryProtectTopic)
}

// checkSchemasDoNotExpire refuses a change of the settings of a topic or of brokers that turns the retention of a
// protected topic on, or that changes a retention which is on.
func (e *HandlerEnv) checkSchemasDoNotExpire(r resourceConfigChanges, replacesAll bool) *controller.APIError {
	im := e.Image()
	for _, topic := range e.protectedTopics(im) {
		before := e.Settings.Layers(im)
		before.Topic = im.ResourceConfig(controller.KindTopic, topic)
		after := before
		switch isBroker := r.kind == kmsg.ConfigResourceTypeBroker; {
		case r.kind == kmsg.ConfigResourceTypeTopic && r.name == topic:
			after.Topic = r.applyTo(before.Topic, replacesAll)
		case isBroker && r.name == "":
			after.ClusterDefault = r.applyTo(before.ClusterDefault, replacesAll)
		case isBroker && r.name == strconv.Itoa(int(e.NodeID)):
			after.Broker = r.applyTo(before.Broker, replacesAll)
		}
		if retention := retentionOf(after); retention != "" && retention != retentionOf(before) {
			return newProtectionError(topic, "let them expire")
		}
	}
	return nil
}

// retentionOf returns the settings by which a topic deletes old records, or "" if it deletes none.
func retentionOf(layers config.LayeredSettings) string {
	get := func(name string) string {
		d, _ := config.LookupTopicSetting(name)
		return layers.EffectiveTopicValue(d)
	}
	if !slices.Contains(config.SplitList(get(config.CleanupPolicy)), "delete") {
		return ""
	}
	return get("retention.ms") + " " + get("retention.bytes")
}
