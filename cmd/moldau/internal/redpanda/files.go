package redpanda

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"path"
	"slices"

	"github.com/moldau-broker/moldau/cmd/moldau/internal/yamlfile"
)

const nodeFile = "/etc/redpanda/redpanda.yaml"

// addressProperties maps the properties of nodeFile that have addresses to their flags.
var addressProperties = map[string]string{
	"redpanda.kafka_api": "kafka-addr", "redpanda.advertised_kafka_api": "advertise-kafka-addr", "redpanda.seed_servers": "seeds",
	"redpanda.rpc_server": "rpc-addr", "redpanda.advertised_rpc_api": "advertise-rpc-addr",
	"schema_registry.schema_registry_api": "schema-registry-addr",
}

// readConfigFiles returns the flags that say the same as redpanda.yaml and the .bootstrap.yaml beside it. If
// named is empty, it reads the usual redpanda.yaml, which may be missing.
func readConfigFiles(named string, readFile func(string) ([]byte, error)) (flagValues, error) {
	read := func(file string, into any) error {
		text, err := readFile(file)
		if errors.Is(err, fs.ErrNotExist) && file != named {
			return nil
		}
		top, parseErr := yamlfile.Parse(text)
		if err = cmp.Or(err, parseErr); err == nil && top != nil {
			err = top.Decode(into)
		}
		if err != nil {
			return fmt.Errorf("cannot read %s: %w", file, err)
		}
		return nil
	}
	var cluster, sections map[string]any
	file := cmp.Or(named, nodeFile)
	if err := cmp.Or(read(path.Join(path.Dir(file), ".bootstrap.yaml"), &cluster), read(file, &sections)); err != nil {
		return nil, err
	}
	flags := flagValues{}
	flags.addProperties("redpanda", cluster)
	for _, section := range []string{"redpanda", "schema_registry"} { // The others are for rpk and the HTTP proxy.
		values, _ := sections[section].(map[string]any)
		flags.addProperties(section, values)
	}
	return flags, nil
}

func (f flagValues) addProperties(section string, values map[string]any) {
	for _, key := range slices.Sorted(maps.Keys(values)) {
		switch name, value := section+"."+key, values[key]; {
		case value == nil:
		case addressProperties[name] != "":
			f[addressProperties[name]] = formatAddresses(value)
		case name == "redpanda.node_id":
			f["node-id"] = []string{fmt.Sprint(value)}
		default:
			f["set"] = append(f["set"], fmt.Sprint(name, "=", value))
		}
	}
}

// formatAddresses writes one address or a list of them as a flag has them.
func formatAddresses(value any) (list []string) {
	items, isList := value.([]any)
	if !isList {
		items = []any{value}
	}
	for _, item := range items {
		a, _ := item.(map[string]any)
		if seed, isSeed := a["host"].(map[string]any); isSeed {
			a = seed
		}
		text := net.JoinHostPort(fmt.Sprint(a["address"]), fmt.Sprint(a["port"]))
		if name, _ := a["name"].(string); name != "" {
			text = name + "://" + text
		}
		if login, _ := a["authentication_method"].(string); login != "" {
			text += "|" + login
		}
		list = append(list, text)
	}
	return list
}
