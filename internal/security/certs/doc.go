// Package certs creates certificates for the API and reloads those of a running node.
package certs
