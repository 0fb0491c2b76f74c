// Package surveytest runs real nodes inside a test, for code that uses a survey.Cluster. The
// nodes keep their data in memory and listen on free loopback ports.
package surveytest
