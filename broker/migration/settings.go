package migration

import (
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/moldau-broker/moldau/broker/internal/security"
	"github.com/moldau-broker/moldau/broker/internal/settings"
	"github.com/moldau-broker/moldau/coordinator/controller"
	"github.com/moldau-broker/moldau/protocol/config"
)

// checkSettings checks the static settings of a node. If dir is not empty, it replaces log.dirs. The result is nil
// if the settings are invalid.
func (r *Report) checkSettings(where string, given map[string]string, dir string) *settings.Settings {
	if given["zookeeper.connect"] != "" && given["process.roles"] == "" || strings.EqualFold(given["zookeeper.metadata.migration.enable"], "true") {
		if !r.To.isKafka() {
			r.addZooKeeper(where)
		}
	}
	// Accept everything, so that the parser goes on after a setting that would stop the start.
	lenient := maps.Clone(given)
	lenient[config.AcceptUnsupported] = strings.Join(slices.Collect(maps.Keys(given)), ",")
	s, err := settings.Parse(lenient, dir, "")
	if err != nil {
		r.Add(Stops, kindOfError(err, KindSetting), where, err.Error(), "correct the setting, and check again")
		return nil
	}
	s.Static[config.AcceptUnsupported] = given[config.AcceptUnsupported]
	if r.To.isKafka() {
		r.checkStaticForKafka(where, given, s)
	} else {
		r.addSettingFindings(where, s.Warnings, given[config.AcceptUnsupported], "remove it")
	}
	return s
}

// addSettingFindings adds one finding for all settings that have no effect for the same reason.
func (r *Report) addSettingFindings(where string, found []config.Finding, accepted, remove string) {
	names := map[string][]string{}
	for _, f := range found {
		if f.StopsStart(accepted) {
			r.Add(Stops, kindOfSetting(f.Name), where, f.String(), remove+", or accept this with "+config.AcceptUnsupported+"="+f.Name+" in the node's settings")
		} else {
			names[f.Instead] = append(names[f.Instead], f.Name)
		}
	}
	for _, instead := range slices.Sorted(maps.Keys(names)) {
		r.Add(Differs, kindOfSetting(names[instead][0]), where, "no effect in Moldau: "+strings.Join(names[instead], ", ")+" ("+instead+")",
			"make sure that you do not rely on it")
	}
}

func kindOfSetting(name string) Kind {
	for _, suffix := range []string{".class", ".class.name", ".reporters", ".assignors", "security.providers"} {
		if strings.HasSuffix(name, suffix) {
			return KindPlugin
		}
	}
	return KindSetting
}

// kindOfError tells plugins from other errors of the settings. All these errors use the same words.
func kindOfError(err error, otherwise Kind) Kind {
	if strings.Contains(err.Error(), "the Java class") {
		return KindPlugin
	}
	return otherwise
}

// trySecurity sets up the security of a node as a start does, but with only the given listeners.
func (r *Report) trySecurity(s *settings.Settings, static map[string]string, listeners ...security.Listener) (*security.Manager, error) {
	return security.New(security.Config{
		NodeID: s.NodeID, OnlyVoter: s.IsSingleNode(), Settings: static, Listeners: listeners,
		Image: func() *controller.Image { return nil }, Logger: slog.New(slog.DiscardHandler), Plugins: r.Plugins,
	})
}

// checkAuthorizer returns the static settings without the authorizer, so that later trials get past it.
func (r *Report) checkAuthorizer(where string, s *settings.Settings) map[string]string {
	if _, err := r.trySecurity(s, s.Static); err != nil {
		r.Add(Stops, kindOfError(err, KindLogin), where, err.Error(), "")
	}
	rest := maps.Clone(s.Static)
	delete(rest, "authorizer.class.name")
	return rest
}

// checkSecurity checks the authorizer, and the TLS and SASL of each listener. It reads the files that they name.
// It returns what checkAuthorizer returns.
func (r *Report) checkSecurity(where string, s *settings.Settings) map[string]string {
	static := r.checkAuthorizer(where, s)
	for _, l := range s.Security.Listeners {
		var tlsErr error
		if l.Protocol.UsesTLS() {
			if _, tlsErr = r.trySecurity(s, static, withProtocol(l, "SSL")); tlsErr == nil {
				r.checkCertificates(where, s, l)
			}
		}
		_, err := r.trySecurity(s, static, l)
		if err != nil && tlsErr != nil {
			r.Add(Stops, KindCertificate, where, err.Error(), "correct the listener's ssl settings, or run the check as the node's user on its machine")
			_, err = r.trySecurity(s, static, withProtocol(l, security.Protocol(strings.Replace(string(l.Protocol), "SSL", "PLAINTEXT", 1))))
		}
		if err != nil {
			r.Add(Stops, kindOfError(err, KindLogin), where, err.Error(), "")
		}
	}
	return static
}

func withProtocol(l security.Listener, p security.Protocol) security.Listener {
	l.Protocol = p
	return l
}

// checkMechanisms is what remains of checkSecurity for a broker on another machine.
func (r *Report) checkMechanisms(where string, s *settings.Settings) {
	if r.To.isKafka() {
		return
	}
	r.checkAuthorizer(where, s)
	for _, l := range s.Security.Listeners {
		get := l.Settings(s.Static)
		if l.Protocol.UsesTLS() {
			r.checkTLSSettings(where, get)
		}
		for _, name := range config.SplitList(get("sasl.enabled.mechanisms")) {
			if !l.Protocol.UsesSASL() || name == "OAUTHBEARER" || name == "GSSAPI" { // These two need files.
				continue
			}
			trial := security.Listener{Name: l.Name, Protocol: "SASL_PLAINTEXT", Accepts: true}
			if _, err := r.trySecurity(s, map[string]string{"sasl.enabled.mechanisms": name}, trial); err != nil {
				r.Add(Stops, KindLogin, where, err.Error(), "")
			}
		}
	}
}
