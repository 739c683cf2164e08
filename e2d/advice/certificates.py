"""Builds the advice to issue an application's certificate."""

from __future__ import annotations

from e2d.advice import ELSEWHERE, Advice, Command


def issue_for_client(ca_directory: str | None = None) -> Advice:
    """The command for a new client certificate, to end a sentence with."""
    return Advice(
        Command(
            "e2d certs generate client --out-dir NAME --client-cn NAME --cert-dir",
            ca_directory or "CA_DIR",
            where=ELSEWHERE,
        ),
        '; a JSON client with a password needs --client-cn ""',
    )
