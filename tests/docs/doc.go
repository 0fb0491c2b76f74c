// Package docs tests the manual. It links no broker.
package docs
