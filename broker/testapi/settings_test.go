package testapi

import (
	"fmt"
	"testing"
)

func TestSettingsPassAnAllowList(t *testing.T) {
	s := startServer(t, Config{})
	for _, name := range []string{
		"sasl.oauthbearer.token.endpoint.url", "listener.name.plaintext.oauthbearer.sasl.oauthbearer.jwks.endpoint.url",
		"moldau.oauthbearer.allowed.urls", "listener.name.plaintext.plain.sasl.jaas.config", "moldau.jaas.file",
		"ssl.keystore.location", "listener.name.plaintext.ssl.truststore.location", "log.dirs", "metadata.log.dir",
		"config.providers", "config.providers.a.class", " config.providers", "no.such.setting",
		"process.roles", "controller.quorum.voters", "controller.quorum.bootstrap.servers", "moldau.admin.listener",
		"listener.security.protocol.map", "max.connections.per.ip.overrides",
	} {
		s.runScript(fmt.Sprintf(`
			POST clusters {"name":"a","settings":{%[1]q:"file:///etc/passwd"}} => 403 cannot be set over HTTP
			POST clusters {"name":"a","nodeSettings":[{%[1]q:"file:///etc/passwd"}]} => 403 cannot be set over HTTP`, name))
	}
	s.runScript(`POST clusters {"name":"a","settings":{"num.partitions":"2","delete.topic.enable":"false","log.cleanup.policy":"compact"}}`)
}

func TestAllowedSettingsExist(t *testing.T) {
	for _, name := range allowedTextSettings {
		if err := checkSettingsAllowed(map[string]string{name: ""}); err != nil {
			t.Error(err)
		}
	}
}
