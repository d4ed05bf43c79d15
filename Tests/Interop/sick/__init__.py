"""Draws a sickness and an operator's task, runs both on real members, and compares our verdicts with those of Go etcd 3.7."""
