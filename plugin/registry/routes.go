package registry

import (
	"runtime/debug"
	"slices"

	"github.com/moldau-broker/moldau/plugin/registry/internal/state"
	"github.com/moldau-broker/moldau/protocol/config"
)

// routes is the API. Each path may follow /contexts/NAME.
var routes = []struct {
	method, path string
	serve        func(*request) (any, error)
}{
	{"GET", "schemas/ids/*", getSchemaByID},
	{"GET", "schemas/ids/*/schema", getTextByID},
	{"GET", "schemas/ids/*/subjects", listSubjectsOfID},
	{"GET", "schemas/ids/*/versions", listVersionsOfID},
	{"GET", "schemas/guids/*", getSchemaByGUID},
	{"GET", "schemas/guids/*/ids", listIDsOfGUID},
	{"GET", "schemas/types", listTypes},
	{"GET", "schemas", listSchemas},

	{"GET", "subjects", listSubjects},
	{"POST", "subjects/*", lookUp},
	{"DELETE", "subjects/*", deleteSubject},
	{"GET", "subjects/*/metadata", getVersionByMetadata},
	{"GET", "subjects/*/versions", listVersions},
	{"POST", "subjects/*/versions", register},
	{"GET", "subjects/*/versions/*", getVersion},
	{"DELETE", "subjects/*/versions/*", deleteVersion},
	{"GET", "subjects/*/versions/*/schema", getVersionText},
	{"GET", "subjects/*/versions/*/referencedby", listReferrers},
	{"POST", "compatibility/subjects/*/versions", checkCompatibility},
	{"POST", "compatibility/subjects/*/versions/*", checkCompatibility},

	{"GET", "config", getConfig},
	{"PUT", "config", setConfig},
	{"DELETE", "config", deleteConfig},
	{"GET", "config/*", getConfig},
	{"PUT", "config/*", setConfig},
	{"DELETE", "config/*", deleteConfig},
	{"GET", "mode", getMode},
	{"PUT", "mode", setMode},
	{"DELETE", "mode", deleteMode},
	{"GET", "mode/*", getMode},
	{"PUT", "mode/*", setMode},
	{"DELETE", "mode/*", deleteMode},
	{"GET", "contexts", listContexts},
	{"DELETE", "contexts/*", deleteContext},

	{"GET", "", getRoot},
	{"POST", "", getRoot},
	{"GET", "v1/metadata/id", getClusterID},
	{"GET", "v1/metadata/version", getRelease},
	// New serializers ask which subject is associated with a topic, and use the topic's name if there is none.
	{"GET", "associations/resources/*", listNothing},
	{"GET", "associations/resources/*/*", listNothing},
	{"GET", "associations/subjects/*", listNothing},
}

func getRoot(*request) (any, error) { return struct{}{}, nil }

func listNothing(*request) (any, error) { return []any{}, nil }

func listTypes(*request) (any, error) { return []string{"JSON", "PROTOBUF", "AVRO"}, nil }

func getClusterID(q *request) (any, error) {
	resp, err := q.topic.Metadata(q.ctx, q.topic.Name)
	if err != nil {
		return nil, q.explain(state.StoreFailed, "Try again", err)
	}
	clusters := map[string]any{"kafka-cluster": resp.ClusterID, "schema-registry-cluster": q.settings(config.RegistryGroup)}
	return map[string]any{"scope": map[string]any{"path": []string{}, "clusters": clusters}}, nil
}

func getRelease(*request) (any, error) {
	release := map[string]string{"version": "", "commitId": ""}
	if info, ok := debug.ReadBuildInfo(); ok {
		release["version"] = info.Main.Version
		if i := slices.IndexFunc(info.Settings, func(s debug.BuildSetting) bool { return s.Key == "vcs.revision" }); i >= 0 {
			release["commitId"] = info.Settings[i].Value
		}
	}
	return release, nil
}
