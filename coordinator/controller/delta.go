package controller

import (
	"cmp"
	"maps"
	"slices"

	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// MetadataDelta lists the differences between an image and the image published before it, so that
// readers need not compare images. Lists are sorted by name or id.
type MetadataDelta struct {
	// Since is the offset of the metadata image to which this delta applies. A reader that is at a
	// different offset has missed updates, and must process the whole new image instead.
	Since int64
	// Full is true for the first metadata image, and for the first one after a snapshot. The caller must
	// then process the whole image. The lists of changes are empty, except for Deleted.
	Full bool
	// Created, Changed and Deleted list the affected topics. A topic that was deleted and
	// recreated with the same name is in both Deleted and Created. Deleted holds the last
	// state of each deleted topic.
	Created, Changed, Deleted []*Topic
	// Configs lists the resources, such as topics and brokers, whose dynamic settings changed. It
	// includes deleted topics whose settings were removed.
	Configs []ConfigResource
	// Brokers are the ids of brokers whose registration changed or was removed.
	Brokers []int32
	// Features is true if a finalized feature level changed. Security is true if an ACL, a SCRAM
	// credential or a delegation token changed. Quotas is true if a client quota changed.
	Features, Security, Quotas bool
}

// deltaBuilder collects metadata changes for a MetadataDelta. A nil *deltaBuilder ignores all
// changes. The builder is nil before the first image, because there is no earlier image to compare
// with.
type deltaBuilder struct {
	topics   map[kafkaid.ID]topicChangeKind
	gone     map[kafkaid.ID]*Topic
	configs  map[ConfigResource]bool
	brokers  map[int32]bool
	features bool
	secure   bool
	quota    bool
}

// topicChangeKind says what happened to a topic.
type topicChangeKind int8

const (
	topicCreated topicChangeKind = iota + 1
	topicChanged
)

func newDeltaBuilder() *deltaBuilder {
	return &deltaBuilder{
		topics:  map[kafkaid.ID]topicChangeKind{},
		gone:    map[kafkaid.ID]*Topic{},
		configs: map[ConfigResource]bool{},
		brokers: map[int32]bool{},
	}
}

func (c *deltaBuilder) markTopicCreated(id kafkaid.ID) {
	if c != nil {
		c.topics[id] = topicCreated
	}
}

func (c *deltaBuilder) markTopicChanged(id kafkaid.ID) {
	if c != nil && c.topics[id] == 0 {
		c.topics[id] = topicChanged
	}
}

func (c *deltaBuilder) markTopicDeleted(t *Topic) {
	if c == nil {
		return
	}
	// Do not report the deletion of a topic that was created after the last metadata image was built,
	// because no image ever contained the topic.
	if c.topics[t.ID] != topicCreated {
		c.gone[t.ID] = t
	}
	delete(c.topics, t.ID)
}

func (c *deltaBuilder) markConfigChanged(r ConfigResource) {
	if c != nil {
		c.configs[r] = true
	}
}

func (c *deltaBuilder) markBrokerChanged(id int32) {
	if c != nil {
		c.brokers[id] = true
	}
}

func (c *deltaBuilder) markFeaturesChanged() {
	if c != nil {
		c.features = true
	}
}

func (c *deltaBuilder) markSecurityChanged() {
	if c != nil {
		c.secure = true
	}
}

func (c *deltaBuilder) markQuotasChanged() {
	if c != nil {
		c.quota = true
	}
}

// merge adds a newer set of changes to c.
func (c *deltaBuilder) merge(later *deltaBuilder) {
	for _, t := range later.gone {
		c.markTopicDeleted(t)
	}
	for id, f := range later.topics {
		if f == topicCreated {
			c.markTopicCreated(id)
		} else {
			c.markTopicChanged(id)
		}
	}
	maps.Copy(c.configs, later.configs)
	maps.Copy(c.brokers, later.brokers)
	c.features = c.features || later.features
	c.secure = c.secure || later.secure
	c.quota = c.quota || later.quota
}

// build converts the collected changes to a MetadataDelta. since is the offset of the previously
// published image, and s is the new cluster state.
func (c *deltaBuilder) build(since int64, s *clusterState) *MetadataDelta {
	if c == nil {
		return &MetadataDelta{Since: since, Full: true}
	}
	d := &MetadataDelta{Since: since, Features: c.features, Security: c.secure, Quotas: c.quota}
	for id, f := range c.topics {
		t, ok := s.topicByID(id)
		if !ok {
			panic("BUG: a changed topic is not in the image")
		}
		if f == topicCreated {
			d.Created = append(d.Created, t)
		} else {
			d.Changed = append(d.Changed, t)
		}
	}
	for _, t := range c.gone {
		d.Deleted = append(d.Deleted, t)
	}
	byName := func(a, b *Topic) int { return cmp.Or(cmp.Compare(a.Name, b.Name), slices.Compare(a.ID[:], b.ID[:])) }
	slices.SortFunc(d.Created, byName)
	slices.SortFunc(d.Changed, byName)
	slices.SortFunc(d.Deleted, byName)
	d.Configs = slices.SortedFunc(maps.Keys(c.configs), func(a, b ConfigResource) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
	d.Brokers = slices.Sorted(maps.Keys(c.brokers))
	return d
}
