// Package s3 is an objstore.Store on an S3-compatible server, through minio-go.
//
// # What it assumes
//
// The names in parentheses are pages of Amazon's S3 User Guide, or operations of its API.
//
//   - One PUT takes up to 5 GB (upload-objects), and adds a whole object or none (PutObject). An
//     object is at most one segment, which is below 2 GiB, so there are no multipart uploads.
//   - The server checks Content-MD5 (checking-object-integrity), and a listing includes every
//     object whose PUT has returned (Welcome).
//   - A listing has pages of up to 1,000 keys (ListingKeysUsingAPIs). minio-go follows them. A
//     page may be invalid XML despite its status 200 (ListObjectsV2); the listing then fails.
//   - Keys are listed in ascending order, except in directory buckets (ListObjectsV2) and by
//     rclone. List then sorts them, so that a collection need not read a manifest for each key.
//   - InternalError and SlowDown call for another attempt, and the failed PUT may have taken effect
//     (ErrorBestPractices). minio-go repeats those, network errors, and 408, 429, 500 and 502 to
//     504. It does not repeat a body that breaks off; the callers do.
//   - The server refuses a clock that is more than 15 minutes off (RESTAuthentication). minio-go
//     does not adjust for it.
//   - Amazon takes the bucket in the host name, but its certificate does not match a name with dots
//     (VirtualHosting). Unless the URL chooses, minio-go puts such a name in the path, as it does
//     for other servers than Amazon's, Google's and Alibaba's.
//   - A request to the wrong region is redirected, also with 307 (VirtualHosting). minio-go does
//     not follow that.
//   - minio-go turns every Amazon host name into the dual-stack name of the region, unless it is
//     told not to. It keeps the names of FIPS and VPC interface endpoints. Without a region, it
//     first asks s3.amazonaws.com for the bucket's.
//   - Only a PUT carries the headers for encryption with the server's keys. A GET needs none.
//
// endpoint.go chooses the server, s3.go makes the requests, download.go checks responses, and
// errors.go explains their failures.
package s3
