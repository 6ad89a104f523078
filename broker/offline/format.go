// Package offline works on the data directories of a stopped node: it formats, verifies and repairs them.
//
// The package serves the moldau command and is not stable. It can be imported only because Go lets no package outside
// broker/ use broker/internal.
package offline

import (
	"io"

	"github.com/moldau-broker/moldau/broker"
	"github.com/moldau-broker/moldau/broker/internal/datadir"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// FirstVoters specifies the initial voters of a new cluster that does not use
// controller.quorum.voters (KIP-853). With the zero value, a node learns the voters from its
// settings or from the other controllers.
type FirstVoters struct {
	// Standalone makes this node the only voter, like kafka-storage --standalone.
	Standalone bool
	// List is a comma-separated list of voters in the form ID@HOST:PORT:DIRECTORY-ID, as in
	// kafka-storage --initial-controllers.
	List string
}

// FeatureLevel is a Kafka feature and its initial level in a new cluster.
type FeatureLevel struct {
	Name  string
	Level int16
}

// Format formats those of the configured data directories that are not formatted, and returns the initial feature levels. A broker
// formats an empty directory automatically. Call Format only to choose the cluster id, the initial
// voters or the initial SCRAM users (KIP-900). Package protocol/scram creates the users'
// credentials.
func Format(cfg broker.Config, first FirstVoters, users ...*metadata.UserScramCredentialRecord) ([]FeatureLevel, error) {
	o, err := dirOptions(cfg)
	if err != nil {
		return nil, err
	}
	f, err := datadir.ParseFirstVoters(o.Settings, first.Standalone, first.List)
	if err != nil {
		return nil, err
	}
	f.Users = users
	records, err := controller.BootstrapRecordsForFeatures(cfg.InitialFeatureLevels)
	if err != nil {
		return nil, err
	}
	if err := datadir.New(o).Format(f); err != nil {
		return nil, err
	}
	var levels []FeatureLevel
	for _, r := range records {
		if f, ok := r.(*metadata.FeatureLevelRecord); ok {
			levels = append(levels, FeatureLevel{f.Name, f.FeatureLevel})
		}
	}
	return levels, nil
}

// RepairMetadata repairs the corrupt metadata log of a stopped node that is the only voter of its
// cluster. It keeps the readable records, and restores lost topics from the directories of their
// partitions. It writes a description for a person to out, and changes files only if apply is true.
func RepairMetadata(cfg broker.Config, apply bool, out io.Writer) error {
	o, err := dirOptions(cfg)
	if err != nil {
		return err
	}
	return datadir.New(o).Repair(apply, out)
}

// StoredVoters returns the newest voters in the metadata log of a stopped node, with their controller listeners. It
// returns none if there is no log, or if only controller.quorum.voters names them. It changes no file.
func StoredVoters(cfg broker.Config) ([]metadata.VoterNode, error) {
	o, err := dirOptions(cfg)
	if err != nil {
		return nil, err
	}
	return datadir.StoredVoters(o)
}

func dirOptions(c broker.Config) (datadir.Options, error) {
	o := datadir.Options{
		FS: c.FS, Logger: c.Logger, ClusterID: c.ClusterID, KeepClusterID: c.KeepClusterID, Features: c.InitialFeatureLevels,
	}
	return o.WithSettings(c.Settings, c.Dir, c.Listen)
}
