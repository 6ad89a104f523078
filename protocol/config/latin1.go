package config

import (
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/moldau-broker/moldau/internal/fileurl"
)

// Apache Kafka reads a properties file as Latin-1, and so did Moldau up to 0.3. They turn each UTF-8 character outside
// ASCII into several others. This file finds the places where such a garbled value is still in use.

// garbledValues returns the values that a reader of Latin-1 finds in the prepared text, if they differ from the settings.
func garbledValues(prepared string, settings map[string]string) map[string]string {
	var latin1 strings.Builder
	for _, b := range []byte(prepared) {
		latin1.WriteRune(rune(b))
	}
	if latin1.Len() == len(prepared) {
		return nil
	}
	garbled, _ := loadProperties(latin1.String()) // The syntax is the same in both encodings.
	for name, value := range garbled {
		if proper, ok := settings[name]; !ok || proper == value {
			delete(garbled, name)
		}
	}
	return garbled
}

// checkNoGarbledPath fails if a value names a path whose garbled form exists. A node would otherwise start empty beside its
// data. It looks at every setting, because the file of a config provider has names of its own.
func checkNoGarbledPath(settings, garbled map[string]string) error {
	for _, name := range sortedKeys(garbled) {
		proper := strings.Split(settings[name], ",")
		for i, item := range strings.Split(garbled[name], ",") {
			// Go also trims the no-break space in which a garbled à ends, and Java does not.
			for _, trim := range []func(string) string{strings.TrimSpace, func(s string) string { return strings.Trim(s, " \t") }} {
				want, twin := localPath(trim(proper[i])), localPath(trim(item))
				old, err := os.Stat(twin)
				if now, nowErr := os.Stat(want); err != nil || twin == want || nowErr == nil && os.SameFile(old, now) {
					continue
				}
				return fmt.Errorf("%s names %q, but %q exists. Apache Kafka and Moldau up to 0.3 have used that path, because they read "+
					"this UTF-8 file as Latin-1. Rename it to the first path while no node runs, or keep it by writing %s",
					name, want, twin, strings.TrimSpace(string(FormatProperties(map[string]string{name: HideURLLogins(garbled[name])}))))
			}
		}
	}
	return nil
}

// localPath returns the path of a file: URL, and any other value as it is.
func localPath(value string) string {
	if u, err := url.Parse(value); err == nil && u.Scheme == "file" && u.Path != "" {
		return fileurl.Path(u.Path)
	}
	return value
}

// garbledLoginWarnings warns of secrets and user names that other programs may know in their garbled form.
func garbledLoginWarnings(file string, garbled map[string]string) (warnings []string) {
	for _, name := range sortedKeys(garbled) {
		if d, ok := LookupBrokerSetting(name); ok && d.IsSensitive() || name == "super.users" {
			warnings = append(warnings, name+" in "+file+" has characters outside ASCII, which Moldau reads as UTF-8. Java programs and Moldau up to 0.3 read "+
				`properties files as Latin-1, so their logins fail unless their files have these characters as \uXXXX; `+
				"write them like that here, too, to end this warning")
		}
	}
	return warnings
}
