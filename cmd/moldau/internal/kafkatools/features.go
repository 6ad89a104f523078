package kafkatools

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/protocol/metadata"
)

var (
	releaseVersionArg  = argumentSpec{long: "--release-version", help: "use the feature levels of this Kafka release"}
	featureLevelArg    = argumentSpec{long: "--feature", help: "the level of one feature, as NAME=LEVEL"}
	unsafeDowngradeArg = argumentSpec{long: "--unsafe", flag: true, help: "allow the loss of metadata"}
	dryRunArg          = argumentSpec{long: "--dry-run", flag: true, help: "only validate the change"}
)

var featuresCommand = &commandSpec{
	prog: "kafka-features", help: "Show or change the feature levels of a cluster.",
	params: []argumentSpec{
		{long: "--command-config", help: "a properties file for the admin client"},
		{long: "--bootstrap-server", required: true, help: "bootstrap brokers, HOST:PORT[,...]"},
		{long: "--bootstrap-controller", refused: "use --bootstrap-server"},
	},
	subs: []*commandSpec{
		{prog: "kafka-features describe", help: "Show the supported and the current levels."},
		{prog: "kafka-features upgrade", help: "Raise levels.", params: []argumentSpec{releaseVersionArg, featureLevelArg, dryRunArg}},
		{prog: "kafka-features downgrade", help: "Lower levels.", params: []argumentSpec{
			releaseVersionArg, featureLevelArg, unsafeDowngradeArg, dryRunArg,
		}},
		{prog: "kafka-features disable", help: "Set levels to 0.", params: []argumentSpec{
			{long: "--feature", help: "the name of a feature"}, unsafeDowngradeArg, dryRunArg,
		}},
	},
}

// runKafkaFeatures implements kafka-features.
func runKafkaFeatures(ctx context.Context, e *Env, args []string) error {
	p, err := featuresCommand.parse(e, args)
	if err != nil {
		return err
	}
	cl, err := connectAdminClient(ctx, e, p, "describeFeatures")
	if err != nil {
		return e.exitWithExceptionMessage(err)
	}
	defer cl.Close()
	if p.command == "describe" {
		return describeFeatures(ctx, e, cl)
	}
	levels, err := requestedFeatureLevels(p)
	switch {
	case err != nil:
		return exitWithMessage(e, "%v", err)
	case len(levels) == 0:
		return exitWithMessage(e, "You must specify at least one feature to %s", p.command)
	}
	return updateFeatures(ctx, e, cl, p, levels)
}

func describeFeatures(ctx context.Context, e *Env, cl *client.Client) error {
	resp, err := client.SendRequest[*kmsg.ApiVersionsResponse](ctx, cl, newAPIVersionsRequest())
	if err != nil {
		return e.exitWithExceptionMessage(wrapInExecutionException(err))
	}
	finalized := map[string]int16{}
	for _, f := range resp.FinalizedFeatures {
		finalized[f.Name] = f.MaxVersionLevel
	}
	client.SortBy(resp.SupportedFeatures, func(x kmsg.ApiVersionsResponseSupportedFeature) string { return x.Name })
	for _, f := range resp.SupportedFeatures {
		format := func(level int16) string {
			if f.Name == metadata.FeatureMetadataVersion {
				return metadata.VersionLevel(level).String()
			}
			return strconv.Itoa(int(level))
		}
		fmt.Fprintf(e.Out, "Feature: %-40s  SupportedMinVersion: %-15s  SupportedMaxVersion: %-15s  FinalizedVersionLevel: %-15s  Epoch: %d\n",
			f.Name, format(f.MinVersion), format(f.MaxVersion), format(finalized[f.Name]), resp.FinalizedFeaturesEpoch)
	}
	return nil
}

// requestedFeatureLevels returns the feature levels that the command line asks for.
// --release-version selects that release's default level of every feature.
func requestedFeatureLevels(p *parsedArgs) (map[string]int16, error) {
	if p.command == "disable" {
		levels := map[string]int16{}
		for _, name := range p.values["--feature"] {
			levels[name] = 0
		}
		return levels, nil
	}
	levels, err := parseFeatureLevels(p)
	switch {
	case err != nil || !p.has("--release-version"):
		return levels, err
	case p.has("--feature"):
		return nil, errors.New("Can not specify `release-version` with other feature flags.") //nolint:staticcheck,revive // Kafka's exact error message.
	}
	release := metadata.VersionLevel(levels[metadata.FeatureMetadataVersion])
	defaults := release.DefaultFeatureLevels()
	if defaults[metadata.FeatureKRaftVersion] = 0; release >= metadata.Level39IV0 {
		defaults[metadata.FeatureKRaftVersion] = 1
	}
	for name, level := range defaults {
		if level > 0 || p.command == "downgrade" {
			levels[name] = level
		}
	}
	return levels, nil
}

// updateFeatures changes feature levels and prints a line for each. All changes succeed, or none.
func updateFeatures(ctx context.Context, e *Env, cl *client.Client, p *parsedArgs, levels map[string]int16) error {
	const upgrade, safeDowngrade, unsafeDowngrade int8 = 1, 2, 3
	kind := safeDowngrade
	if p.command == "upgrade" {
		kind = upgrade
	} else if p.has("--unsafe") {
		kind = unsafeDowngrade
	}
	var updates []kmsg.UpdateFeaturesRequestFeatureUpdate
	for _, name := range slices.Sorted(maps.Keys(levels)) {
		updates = append(updates, kmsg.UpdateFeaturesRequestFeatureUpdate{Feature: name, MaxVersionLevel: levels[name], UpgradeType: kind})
	}
	err := cl.SendFeatureUpdates(ctx, p.has("--dry-run"), updates...)
	success, failure := "was", "Could not"
	if p.has("--dry-run") {
		success, failure = "can be", "Can not"
	}
	for _, u := range updates {
		target := fmt.Sprintf(" to %d", u.MaxVersionLevel)
		if p.command == "disable" {
			target = ""
		}
		if err == nil {
			fmt.Fprintf(e.Out, "%s %s %sd%s.\n", u.Feature, success, p.command, target)
		} else {
			fmt.Fprintf(e.Out, "%s %s %s%s. %s\n", failure, p.command, u.Feature, target, toJavaException(err).message)
		}
	}
	if err != nil {
		return exitWithMessage(e, "%d out of %[1]d operation(s) failed.", len(levels))
	}
	return nil
}
