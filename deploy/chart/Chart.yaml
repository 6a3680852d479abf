apiVersion: v2
name: grampus
description: A cluster for DAG workflows, training jobs, notebooks and model services
version: 0.1.0
kubeVersion: ">=1.25.0-0"
