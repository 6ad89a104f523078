package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/moldau-broker/moldau/internal/textfile"
	"github.com/moldau-broker/moldau/protocol/config"
)

// A profile is a properties file whose keys are names of flags. It holds no password, only the names of files.

// profileFlags lists the flags that a profile or a variable can give.
var profileFlags = []string{
	"bootstrap-server", "user", "password-file", "mechanism", "tls", "ca-file", "command-config", "registry", "registry-user", "registry-password-file",
}

// connectionArgs returns the flags with which the user has chosen the cluster, each after a space. A command that we
// suggest needs them to reach the same cluster. The registry's flags are left out, because its URL may hold a password.
func connectionArgs(cmd *cobra.Command) string {
	var args strings.Builder
	for _, name := range slices.Concat([]string{"profile"}, profileFlags) {
		if f := cmd.Flags().Lookup(name); f != nil && f.Changed && !strings.HasPrefix(name, "registry") {
			value := f.Value.String()
			if strings.ContainsAny(value, " \t\"'\\$`&;|<>()[]*?#") {
				value = "'" + strings.ReplaceAll(value, "'", `'\''`) + "'"
			}
			args.WriteString(" --" + name + "=" + value)
		}
	}
	return args.String()
}

// variableOf returns the variable of a flag. It has CLI in its name, because MOLDAU_TLS and others are settings of a broker.
func variableOf(flag string) string {
	return "MOLDAU_CLI_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// profileDir is the directory of the profiles. It is empty if the user has no home directory.
type profileDir string

func findProfileDir() profileDir {
	if dir := os.Getenv(variableOf("profiles-dir")); dir != "" {
		return profileDir(dir)
	}
	if dir, err := os.UserConfigDir(); err == nil {
		return profileDir(filepath.Join(dir, "moldau"))
	}
	return ""
}

func (d profileDir) path(name string) (string, error) {
	if d == "" {
		return "", fmt.Errorf("there is no home directory for profiles; name a directory in $%s", variableOf("profiles-dir"))
	}
	if !regexp.MustCompile(`^\w[\w.-]*$`).MatchString(name) {
		return "", usageErrorf("%q is not a valid profile name; use letters, digits and dashes", name)
	}
	return filepath.Join(string(d), name+".properties"), nil
}

func (d profileDir) names() (names []string) {
	files, _ := os.ReadDir(string(d)) // Before the first profile, there is no directory.
	for _, f := range files {
		if name, ok := strings.CutSuffix(f.Name(), ".properties"); ok {
			names = append(names, name)
		}
	}
	return names
}

func (d profileDir) currentFile() string { return filepath.Join(string(d), "current") }

// current returns the profile that `moldau profiles use` has chosen, or "".
func (d profileDir) current() string {
	if d == "" {
		return ""
	}
	name, _ := textfile.ReadFile(d.currentFile())
	return strings.TrimSpace(string(name))
}

func (d profileDir) read(name string) (map[string]string, error) {
	path, err := d.path(name)
	if err != nil {
		return nil, err
	}
	values, err := config.ReadProperties(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, &NotFoundError{"there is no profile " + name + "; `moldau profiles list` shows them"}
	} else if err != nil {
		return nil, err
	}
	for key := range values {
		if !slices.Contains(profileFlags, key) {
			return nil, usageErrorf("%s: a profile has no key %s; it has %s", path, key, strings.Join(profileFlags, ", "))
		}
	}
	return values, nil
}

// addProfileFlag lets a profile and variables give the flags of c and its subcommands. address names the flag with the address.
func addProfileFlag(c *cobra.Command, address string) {
	c.PersistentFlags().String("profile", "", "take the address and credentials from the profile with this `name`; see moldau profiles --help")
	c.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error { return applyProfile(cmd, address) }
	_ = c.RegisterFlagCompletionFunc("profile", completeProfiles) // The flag exists.
}

// applyProfile sets the flags that the command line lacks. It never joins the address of one cluster with the login of
// another unasked: --profile makes it ignore the variables, and an address makes it ignore the profile in use.
func applyProfile(cmd *cobra.Command, address string) (err error) {
	flags, dir, values := cmd.Flags(), findProfileDir(), map[string]string{}
	name, _ := flags.GetString("profile")
	if !flags.Changed("profile") {
		for _, flag := range profileFlags {
			if value := os.Getenv(variableOf(flag)); value != "" {
				values[flag] = value
			}
		}
		if !flags.Changed(address) && values[address] == "" {
			name = cmp.Or(os.Getenv(variableOf("profile")), dir.current())
		}
	}
	var stored map[string]string
	if name != "" || flags.Changed("profile") {
		if stored, err = dir.read(name); err != nil {
			return err
		}
	}
	if !flags.Changed("profile") && (flags.Changed("registry") || values["registry"] != "") {
		maps.DeleteFunc(stored, func(flag, _ string) bool { return strings.HasPrefix(flag, "registry") })
	}
	given := map[string]string{}
	for _, flag := range profileFlags {
		if flags.Changed(flag) {
			given[flag] = flags.Lookup(flag).Value.String()
		}
	}
	for flag, value := range overlayLogin(given, overlayLogin(values, stored)) {
		if f := flags.Lookup(flag); f != nil && !f.Changed && value != "" {
			if err := f.Value.Set(value); err != nil {
				return usageErrorf("%s=%s, from the profile or from $%s: %w", flag, value, variableOf(flag), err)
			}
		}
	}
	if name != "" && !flags.Changed("profile") {
		return flags.Lookup("profile").Value.Set(name) // For error messages.
	}
	return nil
}

// overlayLogin returns the values of both sources; those of strong win. A login counts as a whole. Otherwise a command
// could act as the user of a profile although the command line has another, or send one user's password for another.
func overlayLogin(strong, weak map[string]string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, weak)
	drop := func(flags ...string) {
		maps.DeleteFunc(out, func(flag, _ string) bool { return slices.Contains(flags, flag) })
	}
	replaces := func(flag string) bool { return strong[flag] != "" && weak[flag] != "" && strong[flag] != weak[flag] }
	hasFile := strong["command-config"] != ""
	if hasFile {
		drop("user", "password-file", "mechanism", "tls", "ca-file")
	}
	if replaces("user") {
		drop("password-file")
	}
	if replaces("registry-user") || (hasFile || replaces("user")) && weak["user"] != "" && weak["registry-user"] == weak["user"] {
		drop("registry-user", "registry-password-file")
	}
	maps.Copy(out, strong)
	return out
}

func profilesCommand(a *app) *cobra.Command {
	c := newParentCommand("profiles", "Save the addresses and credentials of several clusters",
		profilesListCommand(a), profilesSetCommand(a), profilesUseCommand(a), profilesDeleteCommand(a))
	c.Long = "A profile keeps a cluster's address, credentials, TLS settings and the schema registry. A command uses\n" +
		"the profile of --profile, or else that of $MOLDAU_CLI_PROFILE, or else that of `moldau profiles use`. If\n" +
		"you give an address, the command uses a profile only if --profile names it.\n\n" +
		"Each of these flags also has a variable, such as MOLDAU_CLI_BOOTSTRAP_SERVER or MOLDAU_CLI_CA_FILE. A\n" +
		"flag overrides its variable, and the variable overrides the profile. With --profile, the variables are\n" +
		"ignored. --command-config replaces all authentication and TLS settings of a profile."
	c.Example = "  moldau profiles set prod -b kafka-1:9092 --user alice --password-file alice.txt --ca-file ca.pem\n" +
		"  moldau topics list --profile prod\n  moldau profiles use prod"
	for _, sub := range c.Commands() {
		sub.ValidArgsFunction = completeProfiles
	}
	return c
}

func profilesListCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "list", Short: "List the profiles", Args: requireArgs(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dir, t := findProfileDir(), newTable("PROFILE", "IN USE", "BOOTSTRAP SERVER", "USER", "REGISTRY", "FILE")
			for _, name := range dir.names() {
				values, err := dir.read(name)
				if err != nil {
					return err
				}
				path, _ := dir.path(name)
				t.addRow(name, name == cmp.Or(os.Getenv(variableOf("profile")), dir.current()), values["bootstrap-server"], values["user"], withoutPasswords(values["registry"]), path)
			}
			return a.printTable(cmd, t)
		},
	})
}

func profilesSetCommand(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "set NAME", Short: "Create or update a profile; an empty flag value removes that setting", Args: requireArgs("NAME"),
		Annotations: map[string]string{takesEmptyValues: "yes"},
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := findProfileDir()
			values, err := dir.read(args[0])
			if ExitCode(err) == ExitNotThere {
				values = map[string]string{}
			} else if err != nil {
				return err
			}
			for _, flag := range profileFlags {
				switch f := cmd.Flags().Lookup(flag); {
				case !f.Changed:
				case f.Value.String() == "":
					delete(values, flag)
				case flag == "registry" && strings.Contains(f.Value.String(), "@"):
					return usageErrorf("a profile stores no password, so remove the credentials from the URL; use --registry-user and --registry-password-file")
				case strings.HasSuffix(flag, "-file") || flag == "command-config": // The profile is used in other directories.
					if values[flag], err = filepath.Abs(f.Value.String()); err != nil {
						return err
					}
				default:
					values[flag] = f.Value.String()
				}
			}
			if values["bootstrap-server"] == "" && values["registry"] == "" {
				return usageErrorf("a profile needs --bootstrap-server or --registry")
			}
			path, _ := dir.path(args[0])
			if err := cmp.Or(os.MkdirAll(string(dir), 0o700), os.WriteFile(path, config.FormatProperties(values), 0o600)); err != nil {
				return err
			}
			return a.printChanges(cmd, true, change{"set", "profile", args[0], path})
		},
	}
	c.PersistentFlags().StringP("bootstrap-server", "b", "", "bootstrap brokers as `HOST:PORT[,...]`")
	new(securityFlags).registerFlags(c)
	new(registryFlags).registerFlags(c.Flags())
	return a.addFormatFlag(c)
}

func profilesUseCommand(a *app) *cobra.Command {
	return a.addFormatFlag(&cobra.Command{
		Use: "use NAME", Short: "Set the default profile for commands without an address; the name - clears it", Args: requireArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			dir, name := findProfileDir(), args[0]
			if name == "-" {
				name = ""
			} else if _, err := dir.read(name); err != nil {
				return err
			}
			if name != dir.current() {
				if err := os.WriteFile(dir.currentFile(), []byte(name+"\n"), 0o600); err != nil {
					return err
				}
			}
			return a.printChanges(cmd, true, change{"select", "profile", args[0], ""})
		},
	})
}

func profilesDeleteCommand(a *app) *cobra.Command {
	var ok consent
	c := &cobra.Command{
		Use: "delete NAME", Short: "Delete a profile", Args: requireArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir := findProfileDir()
			path, err := dir.path(args[0])
			switch {
			case err != nil:
				return err
			case !slices.Contains(dir.names(), args[0]):
				return &NotFoundError{"there is no profile " + args[0]}
			}
			return a.applyOrPreview(cmd, ok, string(dir), func() (err error) {
				if dir.current() == args[0] {
					err = os.Remove(dir.currentFile())
				}
				return cmp.Or(err, os.Remove(path))
			}, change{"delete", "profile", args[0], path})
		},
	}
	ok.registerFlags(c)
	return a.addFormatFlag(c)
}
