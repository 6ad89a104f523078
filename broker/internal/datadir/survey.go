package datadir

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/kafkaid"
)

// Survey is what package migration needs to know of the directories.
type Survey struct {
	Metadata     *controller.Image // As far as it can be read.
	KRaftVersion int16
	// Missing has the partitions of this node that no directory holds, with the number of their replicas. It is
	// empty unless Apache Kafka has run last, because Moldau gives an empty partition no folder.
	Missing map[string]int
	// Tiered has this node's replicas of the topics that Apache Kafka has tiered, and whose uploads are paused.
	Tiered []TieredReplica

	// Only Preview fills in the rest, because that reads a file of each partition.
	OldFormats []string // The partitions that begin with a message of format 0 or 1.
	Strangers  []string // The paths of folders whose names are not those of partitions.
	Crashed    []string // The data directories that have a write-ahead log, which only a clean stop removes.
}

// TieredReplica is a replica of a topic that Apache Kafka has tiered.
type TieredReplica struct {
	logstore.PartitionDir
	logstore.KafkaTieredLog

	TopicID kafkaid.ID
	Err     error // Its folder cannot be listed, or the checkpoint with its start cannot be read.
}

// Preview returns the error with which a start would refuse the directories, and whether it would format them. It
// changes no file. d is never nil, and has a Survey if the metadata log was read.
func Preview(o Options) (d *Dir, empty bool, err error) {
	d = New(o)
	d.preview = true
	if empty, err = d.NeedsFormat(); empty || err != nil {
		return d, empty, err
	}
	if err = d.Check(); err == nil {
		_, err = d.readMeta(d.Path) // Check leaves this error to Open.
	}
	return d, false, err
}

// isFromKafka reports whether Apache Kafka has written the metadata log last. Only Moldau records the synced end,
// and after its clean stop that is the end.
func (d *directory) isFromKafka() bool {
	l := d.log
	return l.End > 0 && (l.SyncedEnd < 0 || l.SyncedEnd < l.End && d.reader.WasCleanShutdown())
}

// kafkaFolder matches the folders that Apache Kafka accepts in a directory of log.dirs.
const kafkaFolder = `^(.+-\d+(\..*-(delete|future|stray))?|remote-log-index-cache)$`

func (d *directory) survey() *Survey {
	s := &Survey{Metadata: d.metadata.image()}
	if d.log.Voters != nil {
		s.KRaftVersion = 1
	}
	if d.isFromKafka() && d.log.RanOnKafka { // The first alone also fits a lost file.
		s.Missing = d.missingPartitions(s.Metadata)
	}
	if _, byApache := s.Metadata.Topic(config.ApacheTieringTopic); byApache {
		s.Tiered = d.tieredReplicas(s.Metadata)
	}
	if !d.preview {
		return s
	}
	for _, p := range d.partitions {
		if p.reader.BeginsWithOldMessage(p.FoundDir) {
			s.OldFormats = append(s.OldFormats, p.Name)
		}
	}
	accepted := regexp.MustCompile(kafkaFolder)
	for _, o := range d.Set.Online() {
		entries, _ := d.FS.ReadDir(o.Path) // inspect has just listed it.
		for _, e := range entries {
			if e.Name() == logstore.WALFolder {
				s.Crashed = append(s.Crashed, o.Path)
			} else if e.IsDir() && !accepted.MatchString(e.Name()) {
				s.Strangers = append(s.Strangers, filepath.Join(o.Path, e.Name()))
			}
		}
	}
	return s
}

func (d *directory) tieredReplicas(im *controller.Image) (list []TieredReplica) {
	starts := map[*logstore.DirReader]map[logstore.PartitionDir]int64{}
	for _, p := range d.partitions {
		t, ok := im.Topic(p.Topic)
		set := im.ResourceConfig(controller.KindTopic, p.Topic)
		if !ok || !config.IsTiered(set) || !config.IsCopyDisabled(set) || !logstore.IsCorruptedTopicID(p.topicID(), t.ID) && p.topicID() != t.ID {
			continue
		}
		if starts[p.reader] == nil {
			found, err := p.reader.LogStarts()
			if err != nil {
				list = append(list, TieredReplica{PartitionDir: p.PartitionDir, Err: err})
				continue
			}
			starts[p.reader] = found
		}
		log, err := p.reader.KafkaTieredLog(p.FoundDir, starts[p.reader][p.PartitionDir])
		list = append(list, TieredReplica{p.PartitionDir, log, t.ID, err})
	}
	return list
}

// takeOverTiered lets the tiered replicas keep their log start offsets and epochs. It must come before the metadata log
// is written, because only a start on the files of Apache Kafka has a survey.
func (s *Survey) takeOverTiered() error {
	var logs []logstore.KafkaTieredLog
	for _, t := range s.Tiered {
		if t.Err != nil {
			return t.Err
		}
		logs = append(logs, t.KafkaTieredLog)
	}
	return logstore.TakeOverTiered(logs)
}

func (d *directory) missingPartitions(im *controller.Image) map[string]int {
	missing := map[string]int{}
	for t := range im.Topics() {
		for n, p := range t.Partitions {
			if slices.Contains(p.Replicas, d.Meta.NodeID) {
				missing[fmt.Sprintf("%s-%d", t.Name, n)] = len(p.Replicas)
			}
		}
	}
	for _, p := range slices.Concat(d.partitions, d.futures) {
		delete(missing, fmt.Sprintf("%s-%d", p.Topic, p.Partition))
	}
	return missing
}
