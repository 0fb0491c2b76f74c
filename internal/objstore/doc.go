// Package objstore is the interface to a bucket: the four calls that every S3-compatible server
// has. Nothing relies on conditional writes, which some of them ignore.
//
// store.go has the interface, url.go the address of a bucket, and dir.go a bucket in a directory.
// encrypted.go encrypts objects with the keys of keyring.go, and patient.go resumes downloads.
// Package s3 has the client for servers.
package objstore
