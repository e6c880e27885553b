apiVersion: v2
name: konsul
description: A clustered key-value store and service registry
type: application
version: 0.1.0
appVersion: "0.1.0"
home: https://github.com/neogan74/konsul
