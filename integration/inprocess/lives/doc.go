// Package lives contains only tests. They run scenarios that need more than a running broker:
// restarts, kills, power failures, hours of elapsed time, and unusual settings. Each broker
// runs in a testing/synctest bubble, so simulated hours pass instantly. If MOLDAU_COMPAT names
// a broker, the tests of settings run against that broker instead.
package lives
