// Package audittest tests the audit log of whole clusters, as the admin client reads it.
package audittest
