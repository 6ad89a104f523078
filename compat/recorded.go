package compat

import (
	"bytes"
	"compress/gzip"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/moldau-broker/moldau/compat/scenario"
)

//go:embed recorded
var recordedFiles embed.FS

// recording holds the responses of one release of Apache Kafka: by scenario id, and then by Exchange.Key.
type recording map[string]map[string]string

// recordings maps a release of Kafka to its recording.
type recordings map[string]recording

var loadRecordings = sync.OnceValues(func() (recordings, error) {
	const suffix = ".json.gz"
	names, err := fs.Glob(recordedFiles, "recorded/*"+suffix)
	if err != nil {
		return nil, err
	}
	all := recordings{}
	for _, name := range names {
		data, err := recordedFiles.ReadFile(name)
		if err != nil {
			return nil, err
		}
		if all[strings.TrimSuffix(path.Base(name), suffix)], err = decodeRecording(data); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return all, nil
})

func decodeRecording(data []byte) (r recording, err error) {
	in, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	err = json.NewDecoder(in).Decode(&r)
	return r, err
}

// releases returns the recorded releases, the newest first.
func (rs recordings) releases() []string {
	return slices.SortedFunc(maps.Keys(rs), func(a, b string) int { return scenario.CompareKafkaReleases(b, a) })
}

// releasesWith returns the releases that have passed a scenario, the newest first.
func (rs recordings) releasesWith(id string) []string {
	return slices.DeleteFunc(rs.releases(), func(release string) bool { return rs[release][id] == nil })
}

// addKafkaResponse adds Kafka's response to an exchange of a scenario. It takes the response of the preferred
// release if there is one, and otherwise the newest. Only older releases have the oldest versions of some APIs.
func (rs recordings) addKafkaResponse(id, preferred string, e *scenario.Exchange) {
	for _, release := range rs.releases() {
		response, ok := rs[release][id][e.Key]
		if ok && (e.KafkaRelease == "" || strings.HasPrefix(release+".", preferred+".")) {
			e.KafkaResponse, e.KafkaRelease = response, release
		}
	}
}

// UpdateRecording stores the responses of the scenarios that have passed in a file of the folder compat/recorded.
// The report must come from Runner.Run against Apache Kafka. Scenarios that did not run keep their entries,
// because they may need another setup.
func (r *Report) UpdateRecording(name string) error {
	all := recording{}
	data, err := os.ReadFile(name)
	if err == nil {
		all, err = decodeRecording(data)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", name, err)
	}
	for _, res := range r.Results {
		switch {
		case res.Outcome.IsFailure():
			delete(all, res.ID)
		case res.Outcome == Passed:
			all[res.ID] = map[string]string{}
			for _, e := range res.transcript {
				all[res.ID][e.Key] = scenario.WithoutRunPrefix(e.Response)
			}
		}
	}
	maps.DeleteFunc(all, func(id string, _ map[string]string) bool { return !knownIDs()[id] })
	var b bytes.Buffer
	out := gzip.NewWriter(&b)
	if err := errors.Join(json.NewEncoder(out).Encode(all), out.Close()); err != nil {
		return err
	}
	return os.WriteFile(name, b.Bytes(), 0o644)
}
