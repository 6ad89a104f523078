package environment

import (
	"cmp"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
	"github.com/moldau-broker/moldau/protocol/config"
)

// addDefaultListeners fills in the "listeners" setting if it is missing. The broker then listens on the ports of
// advertised.listeners, or otherwise on port 9092. It returns their host, and whether the setting was missing.
func (src ConfigSources) addDefaultListeners(settings map[string]string) (host string, isDefault bool) {
	hasListeners := settings["listeners"] != ""
	convertLegacyAdvertisedAddress(settings)
	if hasListeners {
		return "", false
	}
	settings["listeners"] = cmp.Or(settings["listeners"], SetListenerHostsToWildcard(settings["advertised.listeners"]), "PLAINTEXT://:"+cmp.Or(settings["port"], "9092"))
	host = src.defaultHost(settings)
	if host != "" {
		settings["listeners"] = hostPart().ReplaceAllString(settings["listeners"], "://"+host+":")
	}
	return host, true
}

// defaultHost returns the host of a listener for which the user has given no address. In a container it is empty,
// for all interfaces, because a published port forwards to the container's own address.
func (src ConfigSources) defaultHost(settings map[string]string) string {
	if src.OutsideContainer {
		return config.DefaultListenerHost(settings, src.Resolve)
	}
	return ""
}

// hostPart matches the host in NAME://HOST:PORT. An IPv6 address keeps its brackets.
var hostPart = pattern.CompileOnUse(`://(\[[^\]]*\]|[^:,]*):`)

// SetListenerHostsToWildcard replaces each host in a list of listeners by 0.0.0.0.
func SetListenerHostsToWildcard(listeners string) string {
	return hostPart().ReplaceAllString(listeners, "://0.0.0.0:")
}

// loopbackListenerWarnings returns warnings about client listeners that are bound to loopback. They are
// unreachable from outside the container, because a published port forwards to the container's
// own IP address. name is the variable or setting that the user should correct.
func loopbackListenerWarnings(name string, settings map[string]string) []string {
	listeners := config.SplitList(settings["listeners"])
	unreached := loopbackClientListeners(listeners, settings)
	if len(unreached) == 0 {
		return nil
	}
	mended := slices.Clone(listeners)
	for i, l := range mended {
		if slices.Contains(unreached, l) {
			mended[i] = hostPart().ReplaceAllString(l, "://:")
		}
	}
	return []string{strings.Join(unreached, ",") + " listens on loopback only, so clients outside the container cannot reach it " +
		"(unless the container uses the host's network); set " + name + "=" + strings.Join(mended, ",")}
}

// loopbackClientListeners returns the client listeners that are bound to loopback. It omits the
// inter-broker listener if another client listener exists, because the confluent-local image
// binds its inter-broker listener to loopback on purpose.
func loopbackClientListeners(listeners []string, settings map[string]string) []string {
	controllers := controllerListenerNames(settings)
	betweenBrokers := cmp.Or(settings["inter.broker.listener.name"], "PLAINTEXT")
	var unreached []string
	clients := 0
	for _, l := range listeners {
		name, _, _ := strings.Cut(l, "://")
		if l == "" || slices.Contains(controllers, strings.ToUpper(name)) {
			continue
		}
		clients++
		if host := hostPart().FindStringSubmatch(l); host != nil && config.IsLoopbackHost(host[1]) {
			unreached = append(unreached, l)
		}
	}
	if clients == 1 {
		return unreached
	}
	return slices.DeleteFunc(unreached, func(l string) bool {
		name, _, _ := strings.Cut(l, "://")
		return strings.EqualFold(name, betweenBrokers)
	})
}

// listenersEnvVarName returns the name of the environment variable that configures the listeners, or
// "listeners" if the value comes from the mounted file.
func (src ConfigSources) listenersEnvVarName(env map[string]string) string {
	names := []string{prefix + "LISTENERS", bitnamiPrefix + "LISTENERS"}
	if isWrittenForBitnami(env) {
		slices.Reverse(names)
	}
	for _, name := range names {
		if _, ok := env[name]; ok && !src.FileAlone {
			return name
		}
	}
	return "listeners"
}

// convertLegacyAdvertisedAddress converts the legacy settings advertised.host.name and
// advertised.port to advertised.listeners. Kafka removed both settings in 3.0, but the
// wurstmeister/kafka container image still sets them. The function does nothing if
// advertised.host.name is not set.
func convertLegacyAdvertisedAddress(settings map[string]string) {
	host := settings["advertised.host.name"]
	if host == "" {
		return
	}
	if settings["advertised.listeners"] == "" {
		name, _, ok := strings.Cut(settings["listeners"], "://")
		if !ok {
			name = "PLAINTEXT"
		}
		port := cmp.Or(settings["advertised.port"], settings["port"], "9092")
		settings["advertised.listeners"] = strings.TrimSpace(name) + "://" + host + ":" + port
		if settings["listeners"] == "" {
			settings["listeners"] = "PLAINTEXT://:" + cmp.Or(settings["port"], "9092")
		}
	}
	delete(settings, "advertised.host.name")
	delete(settings, "advertised.port")
}

// controllerListenerNames returns the names of the controller listeners in upper case.
func controllerListenerNames(settings map[string]string) []string {
	return config.SplitList(strings.ToUpper(cmp.Or(settings["controller.listener.names"], "CONTROLLER")))
}

// listenerNames returns the names of all listeners in the settings "listeners" and
// "controller.listener.names". The names are sorted and in upper case.
func listenerNames(settings map[string]string) []string {
	names := controllerListenerNames(settings)
	for _, l := range config.SplitList(settings["listeners"]) {
		name, _, _ := strings.Cut(l, "://")
		names = append(names, strings.ToUpper(name))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// listenerNamesForProtocols returns the names of the listeners that use one of the security protocols.
func listenerNamesForProtocols(settings map[string]string, protocols ...string) []string {
	byName := map[string]string{}
	for _, entry := range config.SplitList(strings.ToUpper(settings["listener.security.protocol.map"])) {
		name, protocol, _ := strings.Cut(entry, ":")
		byName[strings.TrimSpace(name)] = strings.TrimSpace(protocol)
	}
	return slices.DeleteFunc(listenerNames(settings), func(name string) bool { return !slices.Contains(protocols, cmp.Or(byName[name], name)) })
}

func saslListeners(settings map[string]string) []string {
	return listenerNamesForProtocols(settings, "SASL_PLAINTEXT", "SASL_SSL")
}

// listenerSettingPrefix returns the prefix of the settings that apply to one listener.
func listenerSettingPrefix(listener string) string {
	return "listener.name." + strings.ToLower(listener) + "."
}
