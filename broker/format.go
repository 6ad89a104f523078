package broker

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/broker/internal/control/quorum"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/logstore"
	"github.com/moldau-broker/moldau/logstore/vfs"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// FeatureLevel is a Kafka feature and its initial level in a new cluster.
type FeatureLevel struct {
	Name  string
	Level int16
}

// errFormatted means that the data directory is formatted already.
var errFormatted = errors.New("the data directory is formatted already")

// Format formats the configured data directory and returns the initial feature levels. Broker.Run
// formats an empty directory automatically. Call Format only to choose the cluster id, the initial
// voters or the initial SCRAM users (KIP-900). Package protocol/scram creates the users'
// credentials.
func Format(cfg Config, first FirstVoters, users ...*metadata.UserScramCredentialRecord) ([]FeatureLevel, error) {
	if cfg.FS == nil {
		cfg.FS = vfs.OS
	}
	s, err := resolveSettings(cfg)
	if err != nil {
		return nil, err
	}
	f, err := first.toStorageFormatConfig(s)
	if err != nil {
		return nil, err
	}
	f.users = users
	records, err := controller.BootstrapRecordsForFeatures(cfg.InitialFeatureLevels)
	if err != nil {
		return nil, err
	}
	if err := checkNoUnrelatedFiles(cfg.FS, s.dir); err != nil {
		return nil, err
	}
	store, err := logstore.Open(logstore.Options{
		Dir: s.dir, FS: cfg.FS, Logger: slog.New(slog.DiscardHandler),
		Accept: func(_ logstore.MetaProperties, formatted bool) error {
			if formatted {
				return errFormatted
			}
			return nil
		},
	})
	if err != nil {
		return nil, err
	}
	_, err = formatDataDirectory(cfg, s, f, store)
	if err := errors.Join(err, store.CloseWithoutFlush()); err != nil {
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

// readBootstrapRecords returns the metadata records that this node writes if it becomes the first
// active controller of a new cluster. These records were stored when the data directory was
// formatted. If they set no metadata.version, the default feature levels are added.
func readBootstrapRecords(cfg Config, s *settings) []metadata.Record {
	records, err := quorum.ReadBootstrapRecords(cfg.FS, filepath.Join(s.dir, metadataDir))
	if err != nil {
		cfg.Logger.Warn("the bootstrap snapshot was not read, so a new cluster will have the default features and lack the users of --add-scram",
			slog.Any("err", err))
	}
	if slices.ContainsFunc(records, func(r metadata.Record) bool {
		f, ok := r.(*metadata.FeatureLevelRecord)
		return ok && f.Name == metadata.FeatureMetadataVersion && f.FeatureLevel > 0
	}) {
		return records
	}
	return append(controller.BootstrapRecords(metadata.NewestLevel), records...)
}
