// Package shared has what every node of a cluster needs before it can read the metadata: the
// settings that take effect at a start, and the secrets of the bucket.
//
//	beside the metadata
//	settings.json   a copy of the cluster's settings in the metadata, as an object of strings
//	bucket.json     the bucket's login and keys, as Secrets
//
// Each file is replaced atomically. keys.go decides which settings a cluster may have.
package shared
