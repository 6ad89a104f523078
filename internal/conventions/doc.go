// Package conventions contains only tests. They check rules for the whole repository: which
// directory may import which (layering_test.go), that files named in the documentation exist
// (docs_test.go, docs_format_test.go), that each known bug of other brokers has a test
// (cases_test.go), and that tests do not sleep (sleep_test.go).
package conventions
