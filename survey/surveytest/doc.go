// Package surveytest runs real nodes inside a test, for the code that asks a survey.Cluster. The
// nodes keep their data in memory and listen on free loopback ports.
package surveytest
