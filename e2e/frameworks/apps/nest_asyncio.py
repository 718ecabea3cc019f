"""Shadows the package that Chainlit applies at start-up, which breaks asyncio's tasks since Python 3.14."""


def apply() -> None:
    """Does nothing, because the site nests no event loops."""
