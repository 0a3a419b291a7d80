---
apiVersion: v2
name: sordini
description: A broker that speaks Apache Kafka's protocol and keeps its files
type: application
version: 0.5.0
appVersion: 0.5.0
# The first version that gives a pod its index as a label.
kubeVersion: ">=1.28.0-0"
keywords: [kafka]
