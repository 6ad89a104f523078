package cli

import (
	"slices"
	"strings"
)

// ApplyProfileToTool replaces --profile NAME in the arguments of one of Kafka's tools by the profile's address, and returns
// Kafka's client settings for its login and TLS. Without that flag it changes nothing, because the scripts that call
// these tools know nothing of the profile in use.
func ApplyProfileToTool(args []string) (_ []string, login map[string]string, _ error) {
	indexOf := func(flags ...string) int {
		return slices.IndexFunc(args, func(arg string) bool { name, _, _ := strings.Cut(arg, "="); return slices.Contains(flags, name) })
	}
	at := indexOf("--profile")
	if at < 0 {
		return args, nil, nil
	}
	_, name, isJoined := strings.Cut(args[at], "=")
	end := at + 1
	if !isJoined && end < len(args) {
		name, end = args[end], end+1
	}
	values, err := findProfileDir().read(name)
	if err != nil {
		return nil, nil, err
	}
	var address []string // It takes the place of the flag, because some tools need it before their subcommand, and some after.
	if indexOf("--bootstrap-server", "--bootstrap-controller", "--broker-list") < 0 && values["bootstrap-server"] != "" {
		address = []string{"--bootstrap-server", values["bootstrap-server"]}
	}
	if indexOf("--command-config", "--consumer.config", "--producer.config") < 0 {
		login, err = (&securityFlags{
			configFile: values["command-config"], user: values["user"], passwordFile: values["password-file"],
			mechanism: values["mechanism"], caFile: values["ca-file"], tls: values["tls"] == "true",
		}).clientSettings()
	}
	return slices.Concat(args[:at], address, args[end:]), login, err
}
