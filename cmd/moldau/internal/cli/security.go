package cli

import (
	"bytes"
	"cmp"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/moldau-broker/moldau/internal/auth/jaas"
	"github.com/moldau-broker/moldau/internal/client"
	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// passwordVariable names the environment variable with the password for --user. There is no password
// flag, because other users of a machine can read command lines.
const passwordVariable = "MOLDAU_PASSWORD"

// securityFlags holds the flags for TLS and SASL.
type securityFlags struct {
	configFile, user, passwordFile, mechanism, caFile string
	tls                                               bool
}

func (f *securityFlags) registerFlags(c *cobra.Command) {
	flags := c.PersistentFlags()
	flags.StringVar(&f.configFile, "command-config", "", "read Kafka's client settings for TLS and SASL from this properties `file`")
	flags.StringVar(&f.user, "user", "", "authenticate with this `name` and the password in $"+passwordVariable)
	flags.StringVar(&f.passwordFile, "password-file", "", "read the password of --user from this `file` instead")
	flags.StringVar(&f.mechanism, "mechanism", "", "the SASL `mechanism`: SCRAM-SHA-512 (default), SCRAM-SHA-256 or PLAIN")
	flags.BoolVar(&f.tls, "tls", false, "connect with TLS")
	flags.StringVar(&f.caFile, "ca-file", "", "connect with TLS, and trust only the certificates in this `file`")
}

var jaasEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "\n", `\n`)

// clientOptions returns the client options for TLS and SASL.
func (f *securityFlags) clientOptions() ([]kgo.Opt, error) {
	settings, err := f.clientSettings()
	if err != nil {
		return nil, err
	}
	return client.SecurityOptions(settings, client.SetupTimeout)
}

// clientSettings returns Kafka's client settings for TLS and SASL. Flags override the settings in the
// --command-config file. A flag can turn TLS or SASL on, but never off.
func (f *securityFlags) clientSettings() (map[string]string, error) {
	settings := map[string]string{}
	if f.configFile != "" {
		var err error
		if settings, err = config.ReadProperties(f.configFile); err != nil {
			return nil, fmt.Errorf("--command-config: %w", err)
		}
	}
	usesTLS, usesSASL, err := client.ParseSecurityProtocol(settings["security.protocol"])
	if err != nil {
		return nil, err
	}
	protocol := "PLAINTEXT"
	if usesTLS || f.tls || f.caFile != "" {
		protocol = "SSL"
	}
	if usesSASL || f.user != "" {
		protocol = "SASL_" + protocol
	} else if f.mechanism != "" {
		return nil, usageErrorf("--mechanism needs --user")
	}
	settings["security.protocol"] = protocol
	settings["sasl.mechanism"] = cmp.Or(strings.ToUpper(f.mechanism), settings["sasl.mechanism"], "SCRAM-SHA-512")
	if f.caFile != "" {
		settings["ssl.truststore.location"], settings["ssl.truststore.certificates"] = f.caFile, ""
	}
	if f.user != "" {
		password, err := f.password()
		if err != nil {
			return nil, err
		}
		settings["sasl.jaas.config"] = fmt.Sprintf(`%s required username="%s" password="%s";`,
			jaas.SCRAMModule, jaasEscaper.Replace(f.user), jaasEscaper.Replace(password))
	}
	return settings, nil
}

func (f *securityFlags) password() (string, error) {
	return findPassword(f.user, "--password-file", f.passwordFile, passwordVariable)
}

// findPassword returns the password in a file, or else the value of a variable. flag is the flag that names the file.
func findPassword(user, flag, file, variable string) (string, error) {
	password := textfile.TrimBlankEdges(os.Getenv(variable))
	if file != "" {
		text, err := textfile.ReadFile(file)
		if err == nil {
			password, err = textfile.ReadPassword(bytes.NewReader(text), file)
		}
		if err != nil {
			return "", fmt.Errorf("%s: %w", flag, err)
		}
	}
	if password == "" {
		return "", usageErrorf("the user %s needs a password in the environment variable %s, or in the first line of %s", user, variable, flag)
	}
	return password, nil
}
