package migration

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

// This file finds what Moldau allows and Apache Kafka does not. Each rule mirrors a row of
// docs/reference/deviations.md, or a setting that only Moldau has.

// kafka4SegmentBytes is the smallest segment.bytes of Kafka 4 (KIP-1030).
const kafka4SegmentBytes = 1 << 20

// firstSupport has, for level 1, 2 and so on of a feature, a metadata.version of the first release that runs it.
var firstSupport = map[string][]string{
	metadata.FeatureKRaftVersion: {"3.9"},
	metadata.FeatureGroup:        {"4.0"},
	metadata.FeatureTransaction:  {"4.0", "4.0"},
	metadata.FeatureELR:          {"4.0"},
	metadata.FeatureShare:        {"4.1", "4.4"},
	metadata.FeatureStreams:      {"4.1"},
}

func (r *Report) checkFeatureForKafka(name string, level int16) {
	needs, do := metadata.NewestLevel+1, "lower it with `kafka-features downgrade`, or go to a newer release of Apache Kafka"
	if releases := firstSupport[name]; int(level) <= len(releases) {
		needs, _ = metadata.ParseVersionLevel(releases[level-1])
	}
	if name == metadata.FeatureMetadataVersion {
		needs = metadata.VersionLevel(level)
	}
	if name == metadata.FeatureKRaftVersion || name == metadata.FeatureMetadataVersion && needs <= metadata.NewestLevel && needs.HasRecordFormatChangedSince(r.To.Kafka) {
		do = "this level cannot be lowered, so go to a newer release of Apache Kafka"
	}
	if needs > r.To.Kafka {
		r.Add(Stops, KindFeature, "the cluster", fmt.Sprintf("%s is at level %d, which %s does not support", name, level, r.To), do)
	}
}

// checkDynamicForKafka checks the dynamic settings of one topic, broker or group.
func (r *Report) checkDynamicForKafka(where string, set map[string]string) {
	r.checkSegmentBytes(where, set)
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if strings.HasPrefix(name, "confluent.") || strings.HasPrefix(name, "moldau.") {
			r.Add(Differs, KindSetting, where, "Apache Kafka does not know "+name+", and may reject other changes of these settings while it is set", "delete it with kafka-configs")
		}
	}
}

// checkOwnTiering handles a tiered topic whose remote records are not those of Apache Kafka. If Moldau can serve
// it, it takes the setting out of set, so that no later rule objects.
func (r *Report) checkOwnTiering(where string, set map[string]string, nodes []*settings.Settings) {
	const name = "remote.storage.enable"
	switch {
	case !config.IsTiered(set):
	case r.To.isKafka():
		r.Add(Stops, KindTiered, where, "Apache Kafka cannot read the records that Moldau has moved to a bucket ("+name+"=true)",
			"copy the topic to one without tiered storage and delete it")
	case slices.ContainsFunc(nodes, func(s *settings.Settings) bool { return config.CanTier(s.Static) }):
		delete(set, name)
	}
}

// checkNoMirror takes the setting out of set, so that no later rule objects, too.
func (r *Report) checkNoMirror(where string, set map[string]string) {
	if link := config.ParseMirrorLink(set[config.Mirror]); link.IsSet() {
		delete(set, config.Mirror)
		r.Add(Stops, KindSetting, where, "it is a mirror; Apache Kafka would not copy it, and would let producers write to it",
			"run `moldau mirror promote "+link.Source+"`, or delete the topic")
	}
}

func (r *Report) checkSegmentBytes(where string, set map[string]string) {
	for _, name := range []string{config.SegmentBytes, "log." + config.SegmentBytes} {
		if n, err := strconv.ParseInt(strings.TrimSpace(set[name]), 10, 64); err == nil && n < kafka4SegmentBytes && r.To.Kafka > metadata.Level39IV0 {
			r.Add(Stops, KindSetting, where, name+" is below 1 MiB, and Apache Kafka 4 does not start with that", fmt.Sprint("raise it to at least ", kafka4SegmentBytes))
		}
	}
}

// checkStaticForKafka checks a node's settings. s has them with Moldau's defaults.
func (r *Report) checkStaticForKafka(where string, given map[string]string, s *settings.Settings) {
	r.checkSegmentBytes(where, given)
	if missing := missingForKafka(given, s); len(missing) > 0 {
		r.Add(Stops, KindSetting, where, "Apache Kafka has no default for "+strings.Join(missing, ", "), "add it, as in docs/guide/cluster.md")
	}
	var lost []string
	for _, name := range slices.Sorted(maps.Keys(given)) {
		switch {
		case name == config.FirstUsers, name == config.GenerateTLS && s.Security.GenerateTLS:
			r.Add(Stops, KindLogin, where, "Apache Kafka ignores "+name+", so a listener that only this setting protects would be open",
				"configure SASL and TLS with Kafka's own settings, and remove it; the SCRAM users stay")
		case strings.HasPrefix(name, "moldau.") && name != config.AcceptUnsupported:
			lost = append(lost, name)
		}
	}
	if lost != nil {
		r.Add(Differs, KindSetting, where, "Apache Kafka ignores "+strings.Join(lost, ", "), "replace what you need of it, such as the schema registry or the metrics")
	}
	for _, l := range s.Security.Listeners {
		prefix := "listener.name." + strings.ToLower(l.Name) + "."
		if l.Accepts && l.Protocol.UsesSASL() && given["sasl.enabled.mechanisms"]+given[prefix+"sasl.enabled.mechanisms"]+given["sasl.kerberos.service.name"] == "" {
			r.Add(Stops, KindLogin, where, "listener "+l.Name+" has no sasl.enabled.mechanisms, and Apache Kafka would offer only GSSAPI",
				"name the mechanisms, and give each a JAAS setting; PLAIN does not use the SCRAM users there")
		}
	}
}

func missingForKafka(given map[string]string, s *settings.Settings) (missing []string) {
	for _, name := range []string{"process.roles", "controller.listener.names"} {
		if given[name] == "" {
			missing = append(missing, name)
		}
	}
	if given["node.id"]+given["broker.id"] == "" {
		missing = append(missing, "node.id")
	}
	if given["controller.quorum.voters"]+given["controller.quorum.bootstrap.servers"] == "" {
		missing = append(missing, "controller.quorum.bootstrap.servers")
	}
	if s.Roles.Controller && !strings.Contains(strings.ToUpper(given["listeners"]), s.Quorum.Listener+"://") {
		missing = append(missing, "a controller listener in listeners")
	}
	return missing
}

// checkKeystoresForKafka finds stores that Moldau reads only because it detects their format.
func (r *Report) checkKeystoresForKafka(s *settings.Settings) {
	for _, l := range s.Security.Listeners {
		get := l.Settings(s.Static)
		for _, store := range []string{"ssl.keystore", "ssl.truststore"} {
			path := get(store + ".location")
			info, err := os.Stat(path)
			if err != nil || !l.Protocol.UsesTLS() {
				continue
			}
			if info.IsDir() {
				r.Add(Stops, KindCertificate, path, "Apache Kafka cannot read a folder as "+store+".location", "put key and certificates into one PEM file, and set "+store+".type=PEM")
			} else if content, _ := textfile.ReadFile(path); bytes.Contains(content, []byte("-----BEGIN ")) && get(store+".type") != "PEM" {
				r.Add(Stops, KindCertificate, path, "it is PEM, and Apache Kafka does not detect that", "set "+store+".type=PEM")
			}
		}
	}
}
