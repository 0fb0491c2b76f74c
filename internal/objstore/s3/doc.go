// Package s3 is an objstore.Store on an S3-compatible server, through minio-go.
//
// # What it assumes
//
//   - One PUT takes up to 5 GiB. An object is at most one segment, which is below 2 GiB, so there
//     are no multipart uploads, and no parts are left behind.
//   - The server checks Content-MD5, and a listing includes every object whose PUT has returned.
//   - A listing has pages of up to 1,000 keys. minio-go follows them.
//   - minio-go repeats a request after a network error, 408, 429, 5xx or a throttling code such as
//     SlowDown. It does not repeat a body that breaks off; the callers do.
//   - The server refuses a clock that is more than 15 minutes off. minio-go does not adjust for it.
//   - Amazon and Google get the bucket in the host name, and other servers in the path, unless the
//     URL chooses.
package s3
