// Package ci tests how .ci/run chooses its steps and how .ci/long resumes. The scripts run in a
// small repository whose steps only record that they ran. They need Linux, bash and git.
package ci
