package controller

import (
	"strings"

	"github.com/moldau-broker/moldau/protocol/metadata"
)

// Some facts about topics are settings of a broker name with a suffix, such as "-4.SUFFIX". In memory, each suffix is a resource
// of its own, because a change copies all settings of its resource. But a controller of Apache Kafka crashes at a broker name that is
// no number. So a record has the name "-4", and its key is "SUFFIX/KEY".

func (r ConfigResource) hasSuffix() bool { return r.HasRestarts() || r.HasCreationTime() }

// record returns the record that sets a key of the resource, or deletes it if value is nil.
func (r ConfigResource) record(key string, value *string) *metadata.ConfigRecord {
	if number, suffix, _ := strings.Cut(r.Name, "."); r.hasSuffix() {
		r.Name, key = number, suffix+"/"+key
	}
	return &metadata.ConfigRecord{ResourceType: int8(r.Kind), ResourceName: r.Name, Name: key, Value: value}
}

// SettingOf returns the resource and the key that a record changes. Release 0.3.0 has left the suffix in the broker name.
func SettingOf(c *metadata.ConfigRecord) (_ ConfigResource, key string) {
	kind := ConfigResourceType(c.ResourceType)
	if suffix, key, ok := strings.Cut(c.Name, "/"); ok {
		if r := (ConfigResource{kind, c.ResourceName + "." + suffix}); r.hasSuffix() {
			return r, key
		}
	}
	return ConfigResource{kind, c.ResourceName}, c.Name
}
