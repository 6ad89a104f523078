// Package conventions contains only tests. They check rules for the whole repository, such as:
//
//   - A directory imports only the directories that it is allowed to import (layering_test.go).
//   - The core reaches no plug-in, and brokertest only the modules on its list (reach_test.go).
//   - Files that the documentation names exist (docs_test.go, docs_format_test.go).
//   - Each known bug of other brokers has a test (cases_test.go).
//   - Tests do not sleep (sleep_test.go).
package conventions
