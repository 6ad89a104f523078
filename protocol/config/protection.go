package config

import (
	"fmt"
	"strings"
)

// IsProtected reports whether a value of the topic setting DeletionProtection turns the protection on.
func IsProtected(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// ExplainProtection returns a clause that says why a protected topic or its records cannot be deleted.
func ExplainProtection(topic string) string {
	return fmt.Sprintf("topic %s is protected from deletion; to allow it, first run: moldau topics alter %[1]s --unset %s", topic, DeletionProtection)
}
