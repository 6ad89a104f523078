package environment

import (
	"os"
	"strings"

	"github.com/moldau-broker/moldau/internal/pattern"
)

// readVariable matches the names of the variables that the program and its libraries read.
var readVariable = pattern.CompileOnUse(`^(MOLDAU|KAFKA|SCHEMA_REGISTRY|RPK|REDPANDA|AWS)_|^(KRB5_CONFIG|KRB5CCNAME|CLUSTER_ID|LOG_DIR)$`)

// TrimVariables removes the carriage returns and spaces that an env file leaves at the end of a value. It changes the
// environment of the process, so that every reader gets the same value.
func TrimVariables() {
	for name, value := range parseEnviron(os.Environ()) {
		blank := " \t\r"
		if strings.HasSuffix(name, "_SEPARATOR") {
			blank = "\r"
		}
		if trimmed := strings.TrimRight(value, blank); trimmed != value && readVariable().MatchString(name) {
			_ = os.Setenv(name, trimmed) // The name and the value were valid before.
		}
	}
}
