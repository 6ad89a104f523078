// Package lives contains only tests. They run scenarios that need more than a running broker:
// restarts, kills, power failures, hours of elapsed time, and unusual settings. Each broker runs in a
// testing/synctest bubble, so simulated hours pass instantly. If the environment variable
// MOLDAU_COMPAT holds the address of an external broker, the tests in settings_test.go use that
// broker instead.
package lives
