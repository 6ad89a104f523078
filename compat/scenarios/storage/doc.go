// Package storage contains the scenarios for the client-visible effects of log storage.
// Storage scenarios that need a restart are in compat/scenarios/restart.
package storage
