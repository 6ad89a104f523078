package main

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/environment"
	"github.com/moldau-broker/moldau/protocol/config"
)

// mayBeSecret reports whether the value of a setting must be hidden. This includes unknown settings,
// because such a setting may be a password with a misspelled name.
func mayBeSecret(name string) bool {
	d, known := config.LookupBrokerSetting(name)
	return !known || d.IsSensitive()
}

// writeSettings writes the file of --write-config, unless the settings have come from it. Bitnami's chart mounts its file at
// the path to which the image writes.
func (f *serveFlags) writeSettings(settings map[string]string) error {
	source, sourceErr := os.Stat(f.mountedFile)
	if target, err := os.Stat(f.writeConfig); err == nil && sourceErr == nil && os.SameFile(source, target) {
		return nil
	}
	return writePropertiesFile(f.writeConfig, settings)
}

// writePropertiesFile writes a server.properties. It overwrites an existing file in place,
// because a container may run as a user who can write to the file but not to its
// directory. Only the owner can read a file that is new or has a secret.
func writePropertiesFile(path string, settings map[string]string) error {
	hasSecret := func(name string) bool {
		return mayBeSecret(name) || config.HideURLLogins(settings[name]) != settings[name]
	}
	if slices.ContainsFunc(slices.Collect(maps.Keys(settings)), hasSecret) {
		if err := hideFileFromOthers(path); err != nil {
			return fmt.Errorf("the settings have secrets, and other users could read %s; make this user its owner: %w", path, err)
		}
	}
	return os.WriteFile(path, append([]byte(environment.WrittenMark), config.FormatProperties(settings)...), 0o600)
}

// hideFileFromOthers gives a file the mode 600. If the file belongs to another user, it removes the file.
// The image's server.properties has the mode 666, because a container may run as any user.
func hideFileFromOthers(path string) error {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && (!info.Mode().IsRegular() || os.Chmod(path, 0o600) == nil) {
		return nil
	}
	target, err := filepath.EvalSymlinks(path) // Confluent's path is a link, which must stay.
	if err != nil {
		return err
	}
	return os.Remove(target)
}
