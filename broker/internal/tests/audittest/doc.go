// Package audittest tests what whole nodes tell an administrator: their audit log and their version.
package audittest
