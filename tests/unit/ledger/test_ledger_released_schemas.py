"""What was released under an apply version never changes: folders that have it would not open."""

from __future__ import annotations

import hashlib

import pytest

from grampus.ledger import versions
from grampus.ledger.migrations.scripts import migrations

RELEASED = {
    1: "6fdd72f39274db489ea14b27231a0064f2ed797b15f5dfad7f20c52ca6d213bd",
    2: "51ac500cfd22564f7bf77e33a8cbecf75524c6ea6239ed14de13d699ea89e6b6",
    3: "404c6f776313cfaec97eb9509ee4052eeb3894265624c75554ab870558a8afae",
    4: "ead5548db96535f1b47008bd3eee06e26d89bc9580057c11b323dc3b23e4e847",
    5: "33a94e73f9e2169d660b6a1497ce083b546b06736d7168693072f22f8ce53f07",
    6: "4862b196907f87efac204188c3a0c38ddfe55d1a400d13228f2827eb881b9ddd",
    7: "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
    8: "d829a05d9c301af06d4a0367a685940b1cbafd6e0a520ff4b899ce2c1d138139",
    9: "3c5cc19a195ede87e3c11560654d9165d0870b935934e9df9be2559e9cc41680",
    10: "68b79d45ab74824a921ac9556721f268d3a3a706ddc80f1a77ff81896482d5d3",
    11: "928a80069b2c5577d9b0422a24c8bd1b2653799a9151072382e4aebddf527550",
    12: "728dbfe46208ecf1200d387d59965d18a8221f3a8304d43a1609e2948cd5d91f",
    13: "35ae562c5abfcdaa4289eb4601690fe04711f029646838367bce271bcfa92c26",
    14: "f948e415591ecd8c6967ab74b2f1eb0cd15b4a0e1a498fda41cd8b0f09b16378",
    15: "e89b28529053fede0984d766c953a8fea83278ed24e2a843e0fe1cd75703dfa5",
}


@pytest.mark.parametrize("version", range(1, versions.RELEASED + 1))
def test_the_schema_of_a_released_version_stays_as_it_is(version: int) -> None:
    script = migrations(version)[-1]
    assert hashlib.sha256(script.script.encode()).hexdigest() == RELEASED[version]
